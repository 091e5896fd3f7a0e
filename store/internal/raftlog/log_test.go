package raftlog

import (
	"context"
	"errors"
	"testing"
	"unsafe"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store/internal/bolt"
	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/seal"
)

// oneKey is a keyring of one key.
type oneKey struct{ seal.Keyring }

func (oneKey) Current(context.Context) (seal.Key, error) {
	return seal.Key{ID: "k", Secret: make([]byte, 32)}, nil
}

// readingLog reads entries only while they are being stored.
type readingLog struct {
	Store
	t      *testing.T
	log    *Log
	next   uint64
	memory map[*byte]int // the addresses of the entries
	fails  error
}

func (l *readingLog) StoreLogs(entries []*raft.Log) error {
	for _, e := range entries {
		l.memory[unsafe.SliceData(e.Data)]++
		again := *e
		require.NoError(l.t, l.log.Seal.OpenEntry(l.t.Context(), &again))
		require.Equal(l.t, l.next, again.Index)
		require.Len(l.t, again.Data, 100)
		require.EqualValues(l.t, l.next, again.Data[99])
		l.next++
	}
	return l.fails
}

// copyingLog declares that it retains no memory.
type copyingLog struct{ *readingLog }

func (copyingLog) CopiesEntries() {}

// TestSpareMemory checks that the memory for entries is reused, except after a failure, when a hung disk may still read it.
func TestSpareMemory(t *testing.T) {
	for _, ring := range []seal.Keyring{keyless{}, oneKey{}} {
		seal, err := seal.New(t.Context(), ring, 7)
		require.NoError(t, err)
		log := &Log{Seal: seal, onFail: func(error) {}}
		disk := &readingLog{t: t, log: log, next: 1, memory: map[*byte]int{}}
		log.Store = copyingLog{disk}
		for i := uint64(1); i <= 90; {
			var entries []*raft.Log
			for range 1 + i%3 {
				entries = append(entries, &raft.Log{Index: i, Term: 1, Data: append(make([]byte, 99), byte(i))})
				i++
			}
			require.NoError(t, log.StoreLogs(entries))
		}
		require.Less(t, len(disk.memory), 20)
		require.NotNil(t, log.spare)
		disk.fails = errors.New("hangs")
		require.Error(t, log.StoreLog(&raft.Log{Index: disk.next, Term: 1, Data: append(make([]byte, 99), byte(disk.next))}))
		require.Nil(t, log.spare)

		log = &Log{Seal: seal}
		disk = &readingLog{t: t, log: log, next: 1, memory: map[*byte]int{}}
		log.Store = disk // may keep it
		for i := uint64(1); i <= 30; i++ {
			require.NoError(t, log.StoreLog(&raft.Log{Index: i, Term: 1, Data: append(make([]byte, 99), byte(i))}))
		}
		require.Nil(t, log.spare)
	}
}

// TestVerifyNoticesWhatIsMissing checks what a log detects on a disk that has lost acknowledged writes.
func TestVerifyNoticesWhatIsMissing(t *testing.T) {
	s, err := Open(t.Context(), t.TempDir(), nil, keyless{}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, s.StoreLogs([]*raft.Log{{Index: 5, Term: 1}, {Index: 6, Term: 3}}))
	require.NoError(t, s.SetUint64([]byte("CurrentTerm"), 3))
	require.NoError(t, s.Verify(4))
	require.ErrorIs(t, s.Verify(3), fault.ErrCorrupt, "entry 4 is nowhere")
	require.NoError(t, s.SetUint64([]byte("CurrentTerm"), 2))
	require.ErrorIs(t, s.Verify(4), fault.ErrCorrupt, "an entry of a term that the member does not know of")
}

// TestLogStoreFailsOnce checks what Raft sees of a store that has failed.
func TestLogStoreFailsOnce(t *testing.T) {
	failures := 0
	s, err := Open(t.Context(), t.TempDir(), opener(bolt.Open), keyless{}, func(error) { failures++ })
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, s.SetUint64([]byte("CurrentTerm"), 1))
	require.NoError(t, s.StoreLog(&raft.Log{Index: 1, Data: []byte("x")}))
	var entry raft.Log
	require.NoError(t, s.GetLog(1, &entry))
	require.Equal(t, "x", string(entry.Data))
	require.ErrorIs(t, s.GetLog(2, &entry), raft.ErrLogNotFound)
	require.Zero(t, failures)
	var stored raft.Log
	require.NoError(t, s.Store.GetLog(1, &stored))
	for _, damaged := range []raft.Log{
		{Index: 1, Data: stored.Data, Type: raft.LogNoop}, {Index: 1, Data: stored.Data, Term: 1}, {Index: 1, Data: stored.Data[1:]},
	} {
		require.NoError(t, s.Store.StoreLog(&damaged))
		require.ErrorIs(t, s.Verify(0), fault.ErrCorrupt)
	}
	require.NoError(t, s.Store.StoreLog(&stored))
	require.NoError(t, s.Verify(0))
	require.NoError(t, s.Store.StoreLog(&raft.Log{Index: 2, Data: []byte("no checksum")}))
	require.ErrorIs(t, s.Verify(0), fault.ErrCorrupt)
	require.NoError(t, s.Verify(2), "what a snapshot covers is not looked at")
	require.NoError(t, s.GetLog(2, &entry))
	require.Equal(t, raft.LogNoop, entry.Type)
	require.Error(t, s.StoreLog(&raft.Log{Index: 3}))
	require.Error(t, s.Set([]byte("k"), nil))
	require.NoError(t, s.SetUint64([]byte("k"), 1), "raft would panic")
	require.Equal(t, 1, failures)
}
