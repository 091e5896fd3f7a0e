package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWatchAfterReplay watches writes that a store has applied again when it opened, without creating their events.
func TestWatchAfterReplay(t *testing.T) {
	const writes, compacted = 200, 20 // several of Raft's batches
	cfg := Config{Dir: t.TempDir()}
	write := func(s *Store, i int) {
		_, err := s.Put(t.Context(), PutRequest{Key: fmt.Append(nil, "k", i%7), Value: fmt.Append(nil, i)})
		require.NoError(t, err)
	}
	watchAll := func(s *Store, from int64) (*Watcher, error) {
		return s.Watch(t.Context(), WatchRequest{Key: []byte{0}, End: []byte{0}, Revision: from, PrevKV: true})
	}
	read := func(w *Watcher, through int64) (events []Event) {
		for len(events) < int(through-compacted) {
			batch, err := w.Next(t.Context())
			require.NoError(t, err)
			events = append(events, batch.Events...)
		}
		return events
	}

	s, err := Open(t.Context(), cfg)
	require.NoError(t, err)
	for i := range writes {
		if write(s, i); i == 2*compacted {
			require.NoError(t, s.Compact(t.Context(), compacted))
		}
	}
	w, err := watchAll(s, compacted+1)
	require.NoError(t, err)
	want := read(w, firstRevision+writes)
	require.NoError(t, s.Close())

	s, err = Open(t.Context(), cfg)
	require.NoError(t, err)
	defer s.Close()
	_, err = watchAll(s, compacted-1)
	require.ErrorIs(t, err, ErrCompacted)
	w, err = watchAll(s, compacted+1)
	require.NoError(t, err)
	write(s, writes)
	got := read(w, firstRevision+writes+1)
	require.Equal(t, want, got[:len(want)])
	require.Equal(t, fmt.Sprint(writes), string(got[len(want)].KV.Value))
}
