package memo

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATableKeepsItsLimit(t *testing.T) {
	table := Table[byte]{Limit: 10}
	for i := range byte(100) {
		table.Put(Key{i}, i, 3)
		table.Put(Key{i}, 0, 3)
		value, found := table.Get(Key{i})
		require.True(t, found)
		require.Equal(t, i, value)
		require.Len(t, table.entries, min(int(i)+1, 3))
	}

	table.Put(Key{200}, 0, 11)
	_, found := table.Get(Key{200})
	require.False(t, found)
	require.Len(t, table.entries, 3)
}
