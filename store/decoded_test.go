package store

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// TestDecodedAhead checks that a batch of large entries has the same effect as its entries one by one, up to the first unreadable one.
func TestDecodedAhead(t *testing.T) {
	var entries []*raft.Log
	for i := range 9 {
		var commands [][]byte
		for j := range 100 {
			c := command{kind: commandTxn, txn: &Txn{Then: []Op{{Put: &PutRequest{Key: fmt.Append(nil, j), Value: make([]byte, 100+i)}}}}}
			commands = append(commands, c.encode(nil))
		}
		entries = append(entries, &raft.Log{Index: uint64(i + 1), Type: raft.LogCommand, Data: encodeEntry(commands)})
	}
	entries[3].Type = raft.LogNoop
	entries[7].Data = []byte{1, 1, 1, 200}
	run := func(batches ...[]*raft.Log) (*state, []any) {
		s, err := Open(t.Context(), Config{})
		require.NoError(t, err)
		defer s.Close()
		m := &machine{store: s, state: newState(), onFail: func(error) {}}
		m.rings[0].every, m.rings[1].every = checkpointEvery, coarseEvery
		var answers []any
		for _, batch := range batches {
			answers = append(answers, m.ApplyBatch(batch)...)
		}
		return m.state, answers
	}
	var single [][]*raft.Log
	for i := range entries {
		single = append(single, entries[i:i+1])
	}
	want, _ := run(single...)
	got, answers := run(entries)
	require.EqualValues(t, 600, want.applied)
	require.Equal(t, want.hash, got.hash)
	require.Equal(t, want.revision, got.revision)
	for i, answer := range answers {
		if i < 7 {
			require.Nil(t, answer, i)
		} else {
			require.ErrorIs(t, answer.(error), ErrVersion, i)
		}
	}
}
