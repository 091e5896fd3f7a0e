package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// busyStore has 6,000 revisions, of which about a tenth concern the keys below "quiet/".
func busyStore(t *testing.T) (s *Store, revision int64) {
	s, err := Open(t.Context(), Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })

	random := rand.New(rand.NewPCG(1, 2))
	put := func(key []byte) Op { return Op{Put: &PutRequest{Key: key, Value: fmt.Append(nil, revision)}} }
	for revision < 6000 {
		busy, quiet := fmt.Appendf(nil, "other/%d", random.IntN(500)), fmt.Appendf(nil, "quiet/%d", random.IntN(5))
		ops := []Op{put(busy)}
		switch random.IntN(30) {
		case 0:
			ops = append(ops, put(quiet))
		case 1:
			ops = append(ops, Op{Delete: &DeleteRequest{Key: quiet}})
		case 2: // not in the order of keys
			ops = []Op{put([]byte("quiet/9")), put(busy), put(quiet)}
		}
		res, err := s.Txn(t.Context(), Txn{Then: ops})
		require.NoError(t, err)
		revision = res.Revision
	}
	return s, revision
}

// readUpTo returns a watcher's events, and checks that each batch lies after the revision that the one before has reported.
func readUpTo(t *testing.T, w *Watcher, revision int64) (events []Event) {
	for seen := int64(0); seen < revision; {
		batch, err := w.TryNext()
		require.NoError(t, err)
		for _, e := range batch.Events {
			require.Greater(t, e.KV.ModRevision, seen)
			require.LessOrEqual(t, e.KV.ModRevision, batch.Revision)
		}
		require.Greater(t, batch.Revision, seen)
		events, seen = append(events, batch.Events...), batch.Revision
	}
	return events
}

func TestABacklogHasTheEventsOfTheLog(t *testing.T) {
	s, _ := busyStore(t)
	require.NoError(t, s.Compact(t.Context(), 500))
	prefix := []byte("quiet/")
	for name, req := range map[string]WatchRequest{
		"a key":             {Key: []byte("quiet/3"), Revision: 2000},
		"a key without any": {Key: []byte("quiet/none"), Revision: 2000},
		"several batches":   {Key: prefix, End: PrefixEnd(prefix), Revision: 500},
		"no end":            {Key: []byte("quiet/2"), End: []byte{0}, Revision: 1000},
		"deletions":         {Key: prefix, End: PrefixEnd(prefix), Revision: 501, NoPut: true},
	} {
		t.Run(name, func(t *testing.T) {
			req.PrevKV = true
			w, err := s.Watch(t.Context(), req)
			require.NoError(t, err)
			defer w.Close()
			require.NotZero(t, w.backlog.next)
			all, err := s.Watch(t.Context(), WatchRequest{Key: []byte{0}, End: []byte{0}, Revision: req.Revision, PrevKV: true})
			require.NoError(t, err)
			defer all.Close()
			require.Zero(t, all.backlog.next)

			later, err := s.Put(t.Context(), PutRequest{Key: []byte("quiet/3")})
			require.NoError(t, err)
			want := slices.DeleteFunc(readUpTo(t, all, later.Revision), func(e Event) bool {
				if len(req.End) == 0 {
					return !bytes.Equal(e.KV.Key, req.Key)
				}
				return bytes.Compare(e.KV.Key, req.Key) < 0 || (req.NoPut && e.Type == EventPut)
			})
			got := readUpTo(t, w, later.Revision)
			require.Len(t, got, len(want))
			for i := range want {
				require.Equal(t, want[i], got[i])
			}
		})
	}
}

func TestACompactionEndsABacklog(t *testing.T) {
	s, revision := busyStore(t)
	prefix := []byte("quiet/")
	w, err := s.Watch(t.Context(), WatchRequest{Key: prefix, End: PrefixEnd(prefix), Revision: 2})
	require.NoError(t, err)
	defer w.Close()
	first, err := w.Next(t.Context())
	require.NoError(t, err)
	require.Less(t, first.Revision, revision)

	require.NoError(t, s.Compact(t.Context(), revision))
	for range 2 {
		_, err = w.Next(t.Context())
		require.ErrorIs(t, err, ErrCompacted)
		var failure *Error
		require.ErrorAs(t, err, &failure)
		require.Equal(t, revision, failure.Revision)
	}
}
