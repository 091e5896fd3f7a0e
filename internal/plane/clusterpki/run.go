package clusterpki

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

const filesComponent = "certificate files"

// Run follows the changes of other members, renews the CAs, keeps the files current and reports expiry. It returns nil when ctx is
// canceled; failures go to Config.Failures.
func (c *Credentials) Run(ctx context.Context) error {
	if m := c.cfg.Metrics; m != nil {
		collector := newExpiryCollector(c)
		if err := m.Register(collector); err != nil {
			return err
		}
		defer m.Unregister(collector)
	}
	g := rungroup.New(ctx)
	g.Go("watch", func(ctx context.Context) error {
		c.cfg.Failures.Supervise(ctx, "watch of the CAs", c.watch)
		return nil
	})
	g.Go("ended enrollments", func(ctx context.Context) error {
		c.cfg.Failures.Supervise(ctx, "watch of deleted agents", c.watchEnded)
		return nil
	})
	g.Go("holders", func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-c.holders.wake:
				rungroup.Retry(ctx, func() bool { return c.saveHolders(ctx) == nil }) // the store reports its own health
			}
		}
	})
	g.Go("renewal", func(ctx context.Context) error {
		for rungroup.Sleep(ctx, c.checkInterval()) {
			c.cfg.Failures.Report("renewal of the CAs", c.renewCAs(ctx))
			_ = errors.Join(c.pruneHolders(ctx), c.pruneEnded(ctx)) // the next round tries again
		}
		return nil
	})
	g.Go("files and expiry", func(ctx context.Context) error {
		ticker := time.NewTicker(c.checkInterval())
		defer ticker.Stop()
		warned := map[string]time.Time{}
		for ctx.Err() == nil {
			changed := c.Changed()
			c.cfg.Failures.Report(filesComponent, c.saveFiles())
			c.cfg.Failures.Report("certificate expiry", c.checkExpiry(warned))
			select {
			case <-ctx.Done():
			case <-changed:
			case <-ticker.C:
			}
		}
		return nil
	})
	return g.Wait()
}

func (c *Credentials) checkInterval() time.Duration { return min(c.cfg.Lifetime/10, time.Hour) }

func (c *Credentials) watch(ctx context.Context) error {
	w, err := c.cfg.Store.Watch(ctx, store.WatchRequest{Key: []byte(prefix), End: store.PrefixEnd([]byte(prefix))})
	if err != nil {
		return err
	}
	for err == nil {
		if err = c.refresh(ctx, true); err == nil {
			_, err = w.Next(ctx)
		}
	}
	return errors.Join(err, w.Close())
}

// renewCAs extends the generated CAs that are due. It needs the store only then.
func (c *Credentials) renewCAs(ctx context.Context) error {
	plan := func(s *state) (ops []store.Op, err error) {
		next := []*authority{s.ca, s.other, s.front}
		for i, a := range next {
			if a != nil {
				if next[i], err = a.revalidate(c.cfg.Lifetime); err != nil {
					return nil, err
				}
			}
		}
		if next[0] != s.ca || next[1] != s.other {
			return s.rotation.writes(next[0], next[1])
		}
		if next[2] != s.front {
			return caIn(nil, "front").writes(next[2])
		}
		return nil, nil
	}
	for {
		if ops, err := plan(c.state.Load()); err != nil || len(ops) == 0 {
			return err
		}
		if err := c.change(ctx, plan); err != nil {
			return err
		}
	}
}

// saveFiles brings the directory pki up to date. It does not overwrite CA files that were replaced manually for the next start.
func (c *Credentials) saveFiles() error {
	c.SaveTrust()
	if _, err := c.Admin(); err != nil || c.cfg.Dir == "" {
		return err
	}
	c.saving <- struct{}{}
	defer func() { <-c.saving }()
	ca := c.state.Load().ca
	if sameCA(c.saved, ca) {
		return nil
	}
	dir, err := os.OpenRoot(c.cfg.Dir)
	if err != nil {
		return err
	}
	local, err := readCAFiles(dir)
	if err == nil && (local.ca == nil || local.ca.hash == c.saved.hash) {
		err = saveCA(dir, ca)
	}
	if err == nil {
		c.saved = ca
	}
	return errors.Join(err, dir.Close())
}
