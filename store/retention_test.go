package store

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// TestCompactionIsTriedAgain checks that a failed compaction is retried, even without further writes.
func TestCompactionIsTriedAgain(t *testing.T) {
	keep := retention{age: time.Minute, revisions: -1}
	start := time.Now()
	v := &view{revision: 10}
	require.Zero(t, keep.next(start, v))
	require.EqualValues(t, 10, keep.next(start.Add(time.Minute), v))
	require.EqualValues(t, 10, keep.next(start.Add(2*time.Minute), v), "nobody led when it was due")
	v.compacted = 10
	require.Zero(t, keep.next(start.Add(3*time.Minute), v))
}

// TestCompactionIsWorthIt checks that a compaction waits until it can discard an eighth of what it keeps, since the retained versions of a
// key are copied.
func TestCompactionIsWorthIt(t *testing.T) {
	keep := retention{age: time.Minute, revisions: 800}
	start := time.Now()
	require.Zero(t, keep.next(start, &view{revision: 5000, compacted: 4101}))
	require.Zero(t, keep.next(start.Add(time.Minute), &view{revision: 5000, compacted: 4101}), "99 of 899 could go")
	require.EqualValues(t, 4201, keep.next(start.Add(2*time.Minute), &view{revision: 5001, compacted: 4101}))
}

// TestCompactionByBytes checks that all current versions are kept, and as many superseded ones as fit.
func TestCompactionByBytes(t *testing.T) {
	st := newState()
	put := func(key string) {
		st.begin()
		st.put([]byte(key), make([]byte, 1000-mvcc.VersionOverhead-1), 0)
		st.commit()
	}
	const limit = 16000
	for range 17 {
		put("a")
	}
	require.Zero(t, st.snapshot().beyond(limit), "sixteen versions were replaced")
	put("b")
	require.Zero(t, st.snapshot().beyond(limit), "what exists is no history")
	put("a")
	require.NoError(t, st.compact(st.snapshot().beyond(limit)).err)
	require.EqualValues(t, 16000, st.bytes, "two that exist, fourteen that were replaced")
	require.Zero(t, st.snapshot().beyond(limit))
	require.NotZero(t, st.snapshot().beyond(1), "one version can be more than the limit")
}

// TestTombstonesAreHistory checks that deleted keys count against the limit, and that the live size survives a snapshot and a restore.
func TestTombstonesAreHistory(t *testing.T) {
	st := newState()
	for _, key := range []string{"a", "b", "c", "c"} {
		st.applyPut(&PutRequest{Key: []byte(key), Value: []byte("value")})
	}
	st.applyTxn(&Txn{Then: []Op{{Delete: &DeleteRequest{Key: []byte("a"), End: []byte("c")}}}})
	const live = 6 + mvcc.VersionOverhead
	require.EqualValues(t, live, st.live)

	var snapshot bytes.Buffer
	require.NoError(t, st.snapshot().encode(&snapshot))
	decoded, err := decodeSnapshot(&snapshot, formatVersion)
	require.NoError(t, err)
	require.EqualValues(t, live, decoded.live)
	require.NoError(t, decoded.renew())
	require.EqualValues(t, live, decoded.live)

	require.NoError(t, st.compact(st.snapshot().beyond(1)).err)
	require.Zero(t, st.snapshot().beyond(1), "the newest revision's tombstones must stay")
	st.applyPut(&PutRequest{Key: []byte("d"), Value: []byte("value")})
	require.NoError(t, st.compact(st.snapshot().beyond(1)).err)
	require.EqualValues(t, 2*live, st.bytes)
}

func TestBurstOfHistoryIsCompactedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(t.Context(), Config{RetainBytes: 1 << 20})
		require.NoError(t, err)
		defer s.Close()
		value := make([]byte, 1<<20)
		for range 60 { // in no time at all
			_, err := s.Put(t.Context(), PutRequest{Key: []byte("k"), Value: value})
			require.NoError(t, err)
			synctest.Wait()
			require.Less(t, s.status().Bytes, int64(21<<20))
		}
	})
}
