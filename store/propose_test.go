package store

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// TestLoneLeadsAgain makes the Raft of a lone store accept another leader, which should never happen. A write in the meantime is proposed
// again, and is applied exactly once when the store leads again. The memory of an entry that was proposed twice is not reused: Raft may
// still hold it.
func TestLoneLeadsAgain(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(t.Context(), Config{Dir: dir})
	require.NoError(t, err)
	m := s.engine.(*member)
	spare := func() int {
		require.NoError(t, m.raft.Barrier(0).Error()) // the state machine has applied the put
		m.waiting.Lock()
		defer m.waiting.Unlock()
		return len(m.waiting.spare)
	}
	_, err = s.Put(t.Context(), PutRequest{Key: []byte("before")})
	require.NoError(t, err)
	require.Equal(t, 1, spare())
	term := m.raft.CurrentTerm()
	_, err = m.transport.Deliver(t.Context(), &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("other"), Addr: []byte("other")}, Term: term + 1,
	})
	require.NoError(t, err)
	require.Equal(t, raft.Follower, m.raft.State())
	for i := range 3 {
		_, err = s.Put(t.Context(), PutRequest{Key: fmt.Append(nil, "after", i)})
		require.NoError(t, err)
		require.Equal(t, min(i, 1), spare(), "the first was proposed again")
	}
	require.Greater(t, m.raft.CurrentTerm(), term+1)
	require.NoError(t, s.Close())
	s, err = Open(t.Context(), Config{Dir: dir})
	require.NoError(t, err)
	defer s.Close()
	all, err := s.Range(t.Context(), RangeRequest{Key: []byte("after"), End: PrefixEnd([]byte("after"))})
	require.NoError(t, err)
	require.Len(t, all.KVs, 3)
	for _, kv := range all.KVs {
		require.EqualValues(t, 1, kv.Version)
	}
}
