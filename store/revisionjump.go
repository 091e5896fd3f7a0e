package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// A restore or recovery knows nothing of earlier ones, yet must not hand out their revisions again: a client that has seen one would
// resume its watch in another history. So it takes its revision from the clock, which counts a million revisions a second, more than a
// store can write. A random part separates restores whose clocks agree: the chance that a client of one is affected by the other is at
// most 1 in clockSpread for each write that is made before it reconnects.
const (
	clockEpoch = 1_735_689_600_000_000 // 2025-01-01 in Unix microseconds; an earlier clock is wrong
	// clockLimit is 250 years later. It keeps revisions below 2^53, up to which a float64, and so any reader of JSON, is exact.
	clockLimit = 250 * 365 * 24 * 3600 * 1_000_000

	clockSpread = 1 << 25 // 34 seconds: restores that are further apart than that are in order
	blindSpread = 1 << 36 // when the clock does not help

	// nearRevisions is how far ahead of a restored store a watch may start.
	nearRevisions = 10_000
)

// restoredRevision returns the revision at which a state at revision continues after a restore or recovery.
func restoredRevision(revision int64, now time.Time) int64 {
	least := revision + RestoreBump
	if clock := now.UnixMicro() - clockEpoch; least <= clock && clock < clockLimit {
		return clock + rand.Int64N(clockSpread)
	}
	return least + rand.Int64N(blindSpread)
}

// checkWatchStart rejects a watch of a restored store that starts far in the future. Such a revision is from before the restore, and
// waiting for it would skip every change until then. v is this member's view, which may be behind.
func (s *Store) checkWatchStart(ctx context.Context, v *view, req WatchRequest) error {
	if v.revision < RestoreBump || req.Revision-v.revision <= nearRevisions {
		return nil
	}
	v, err := s.view(ctx, "watch", false)
	if err != nil || req.Revision-v.revision <= nearRevisions {
		return err
	}
	err = fmt.Errorf("%w: revision %d is from before a restore, and the newest is %d", ErrCompacted, req.Revision, v.revision)
	return &Error{Op: "watch", Key: string(req.Key), Err: err, Revision: v.compacted}
}
