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
	bytes     int64         // limits.history
	samples   []sample
	old       int64 // the newest revision that is old enough
}

// A second of large writes can be hundreds of megabytes, so history that is twice burstBytes above its bound is compacted at once. burstBytes
// of the excess stay until the next tick, for watchers that are still reading the burst.
const (
	burstBytes = 8 << 20
	burstStep  = burstBytes / 4
)

// noteGrowth ends the pauses of retention, and wakes it each time the state has grown by burstStep.
func (s *Store) noteGrowth(before, now *view) {
	select {
	case s.published <- struct{}{}:
	default:
	}
	if now.bytes/burstStep > before.bytes/burstStep {
		select {
		case s.grown <- struct{}{}:
		default:
		}
	}
}

// lowDiskHistory takes the place of the default bound on the history while puts are rejected for a low disk.
const lowDiskHistory = 1 << 20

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

// beyond returns the revision to compact at if the history exceeds limit bytes, or 0 if it does not or nothing can be discarded. That
// compaction leaves seven eighths of the limit.
func (v *view) beyond(limit int64) int64 {
	history := v.bytes - v.live
	if history <= limit || v.compacted == v.revision {
		return 0
	}
	for _, version := range v.touched {
		if before := version.Before(); before != nil {
			history -= mvcc.VersionSize(before)
		}
		revision := version.Revision()
		if version.Tombstone() { // it stays for watchers until a later revision is compacted
			history -= mvcc.VersionSize(version)
			revision++
		}
		if history <= limit-limit/8 {
			return min(max(revision, v.compacted+1), v.revision)
		}
	}
	return v.revision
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
	for checked := int64(-1); ; { // the revision whose history was last compared with its bound
		// In memory, only a write gives a check new work. Otherwise a disk can also fill up, or a member become the leader.
		aged, full := aged, full
		var published <-chan struct{}
		revision, inMemory := s.current.Load().revision, s.durable() == nil && s.Name() == ""
		if inMemory && revision == r.old {
			aged, published = nil, s.published
		}
		if inMemory && revision == checked {
			full, published = nil, s.published
		}

		select {
		case <-published:
		case <-ctx.Done():
			return
		case <-aged: // after a pause, the time of the tick is long past
			revision := r.next(time.Now(), s.current.Load())
			s.aged.Store(r.old)
			if s.engine.term() != 0 {
				s.compactHistory(ctx, revision)
			}
		case <-full:
			checked = s.current.Load().revision
			s.compactHistory(ctx, r.excess(s, 0))
		case <-grown:
			s.compactHistory(ctx, r.excess(s, burstBytes))
		}
	}
}

// excess returns the revision to compact at if the history is more than twice slack above its bound, or else 0. The leader may have more
// memory, or no bound, so the other members compact too, but only well after a leader with the same bound would have.
func (r *retention) excess(s *Store, slack int64) int64 {
	tolerated := 2 * slack
	if s.engine.term() == 0 {
		tolerated += r.bytes/4 + 2*burstBytes
	}
	v := s.current.Load()
	limit := r.bytes
	if _, low := s.shortOfDisk(); low && s.cfg.RetainBytes == 0 { // snapshots have the history too, so a deletion would free nothing
		limit = min(limit, lowDiskHistory)
	}
	if v.bytes-v.live-tolerated <= limit {
		return 0
	}
	return v.beyond(limit + slack)
}

// compactHistory compacts at revision, unless that is 0 or the store has stopped.
func (s *Store) compactHistory(ctx context.Context, revision int64) {
	if revision == 0 || s.engine.local() != nil {
		return
	}
	if err := s.Compact(ctx, revision); err != nil && ctx.Err() == nil && !errors.Is(err, ErrCompacted) {
		s.cfg.Logger.Sugar().Warnf("history up to revision %d could not be compacted: %v", revision, err)
	}
}
