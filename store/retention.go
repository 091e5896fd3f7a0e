package store

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// retention compacts history once it is old enough: it remembers which revision was the newest at which time. A compaction copies the
// retained versions of each key that it trims, so it waits until those are at most eight times the discarded ones. retention also compacts
// the oldest history when history grows too large.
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

// counted is the size of the superseded versions, up to a revision and since a compaction.
type counted struct{ bytes, revision, compacted int64 }

// add counts the new versions in v, and returns the total.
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

// interval returns how often to check.
func (r *retention) interval() time.Duration {
	return min(time.Minute, max(time.Second, r.age/10))
}

// next records the newest revision and returns the revision to compact at, or 0 for none.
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

// beyond returns the revision to compact at if the superseded versions exceed the given size, or 0 if they do not. That compaction discards
// an eighth of them.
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

// run runs until ctx is done.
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

// compactHistory compacts at revision, unless that is 0 or another member leads.
func (s *Store) compactHistory(ctx context.Context, revision int64) {
	if revision == 0 || s.engine.term() == 0 {
		return
	}
	if err := s.Compact(ctx, revision); err != nil && ctx.Err() == nil && !errors.Is(err, ErrCompacted) {
		s.cfg.Logger.Sugar().Warnf("history up to revision %d could not be compacted: %v", revision, err)
	}
}
