package store

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRestoredRevision(t *testing.T) {
	year := func(y int) time.Time { return time.Date(y, time.June, 1, 0, 0, 0, 0, time.UTC) }
	for _, y := range []int{1, 1970, 2000, 2030, 2274, 2300, 9999} {
		for _, from := range []int64{1, 5 * RestoreBump, restoredRevision(1, year(2200))} {
			lowest, highest := int64(1<<53), int64(0)
			for range 100 {
				got := restoredRevision(from, year(y))
				lowest, highest = min(lowest, got), max(highest, got)
			}
			require.GreaterOrEqual(t, lowest, from+RestoreBump, "from %d in %d", from, y)
			require.Less(t, highest, int64(1<<53), "from %d in %d", from, y)
			require.Greater(t, highest-lowest, int64(10_000_000), "the same clock gives other revisions: from %d in %d", from, y)
		}
	}
	now, previous := year(2030), restoredRevision(1, year(1970))
	for range 100 { // always the same backup, and 100,000 writes a second in between
		got := restoredRevision(1, now)
		require.Greater(t, got, previous)
		now, previous = now.Add(time.Minute), got+6_000_000
	}
}

func TestWatchFromBeforeARestore(t *testing.T) {
	ctx := t.Context()
	open := func(cfg Config) *Store {
		s, err := Open(ctx, cfg)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, s.Close()) })
		return s
	}
	watchAhead := func(s *Store, ahead int64) error {
		w, err := s.Watch(ctx, WatchRequest{Key: []byte("a"), Revision: s.Position().Revision + ahead})
		if err != nil {
			return err
		}
		return w.Close()
	}
	original := open(Config{})
	require.NoError(t, watchAhead(original, 1<<40), "a store that was never restored waits, like etcd")
	var snapshot bytes.Buffer
	require.NoError(t, original.Snapshot(ctx, &snapshot))
	restored := open(Config{Restore: &snapshot})
	require.NoError(t, watchAhead(restored, 10_000))
	var failed *Error
	require.ErrorAs(t, watchAhead(restored, 10_001), &failed)
	require.ErrorIs(t, failed, ErrCompacted)
	require.Equal(t, restored.Position().Revision, failed.Revision)
}
