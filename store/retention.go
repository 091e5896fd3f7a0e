package store

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// retention has history compacted when it is old enough: it remembers which revision was the newest at which time. A
// compaction copies what it keeps of each key that it takes something from, and waits until that is at most eight times what
// goes. It also has the oldest compacted when history takes too much.
type retention struct {
	age       time.Duration // Config.Retention
	revisions int64         // Config.RetainRevisions
	bytes     int64         // Config.RetainBytes
	samples   []sample
	old       int64 // the newest revision that is old enough
	counted   counted
}

// A second of large writes can be hundreds of megabytes, so history that is twice burstBytes above its bound is compacted at once. burstBytes
// of the excess stay until the next tick, for watchers that are still reading the burst.
const (
	burstBytes = 8 << 20
	burstStep  = burstBytes / 4
)

// noteGrowth wakes retention each time the state has grown by burstStep.
func (s *Store) noteGrowth(before, now *view) {
	if now.bytes/burstStep > before.bytes/burstStep {
		select {
		case s.grown <- struct{}{}:
		default:
		}
	}
}

// counted is how much versions that were replaced take, up to a revision and since a compaction.
type counted struct{ bytes, revision, compacted int64 }

// add counts what is new in v, and answers all.
func (c *counted) add(v *view) int64 {
	if c.compacted != v.compacted || c.revision > v.revision {
		*c = counted{compacted: v.compacted}
	}
	for i := len(v.touched) - 1; i >= 0 && v.touched[i].ModRevision > c.revision; i-- {
		if before := v.touched[i].Prev; before != nil {
			c.bytes += mvcc.VersionSize(before)
		}
	}
	c.revision = v.revision
	return c.bytes
}

type sample struct {
	at       time.Time
	revision int64
}

// interval is how often to look.
func (r *retention) interval() time.Duration {
	return min(time.Minute, max(time.Second, r.age/10))
}

// next takes in the newest revision and returns the one to compact at, 0 for none.
func (r *retention) next(now time.Time, v *view) int64 {
	if n := len(r.samples); n == 0 || r.samples[n-1].revision != v.revision {
		r.samples = append(r.samples, sample{now, v.revision})
	}
	for len(r.samples) > 0 && now.Sub(r.samples[0].at) >= r.age {
		r.old = r.samples[0].revision
		r.samples = r.samples[1:]
	}
	at := min(r.old, v.revision-max(0, r.revisions))
	if at <= v.compacted || at-v.compacted < (v.revision-at)/8 {
		return 0
	}
	return at
}

// beyond returns the revision to compact at when the versions which later ones have replaced take more than so many bytes, 0 if they
// don't. An eighth of them goes then.
func (v *view) beyond(limit int64) (at int64) {
	if v.bytes <= limit {
		return 0
	}
	bytes := int64(0)
	for i := len(v.touched) - 1; i >= 0; i-- {
		before := v.touched[i].Prev
		if before == nil {
			continue
		}
		if bytes += mvcc.VersionSize(before); at == 0 && bytes > limit-limit/8 {
			at = v.touched[i].ModRevision
		}
		if bytes > limit {
			return at
		}
	}
	return 0
}

// run works until ctx ends.
func (r *retention) run(ctx context.Context, s *Store) {
	var aged, full <-chan time.Time
	if r.age > 0 {
		aged = time.Tick(r.interval())
	}
	var grown <-chan struct{}
	if r.bytes > 0 {
		full, grown = time.Tick(time.Second), s.grown
	}
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-aged:
			s.compactHistory(ctx, r.next(now, s.current.Load()))
		case <-full:
			if v := s.current.Load(); r.counted.add(v) > r.bytes {
				s.compactHistory(ctx, v.beyond(r.bytes))
			}
		case <-grown:
			if v := s.current.Load(); r.counted.add(v)-2*burstBytes > r.bytes {
				s.compactHistory(ctx, v.beyond(r.bytes+burstBytes))
			}
		}
	}
}

// compactHistory does what is due, which is nothing if revision is 0 or another member leads.
func (s *Store) compactHistory(ctx context.Context, revision int64) {
	if revision == 0 || s.engine.term() == 0 {
		return
	}
	if err := s.Compact(ctx, revision); err != nil && ctx.Err() == nil && !errors.Is(err, ErrCompacted) {
		s.cfg.Logger.Sugar().Warnf("history up to revision %d could not be compacted: %v", revision, err)
	}
}
