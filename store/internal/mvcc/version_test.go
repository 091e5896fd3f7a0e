package mvcc

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestUpTo compares a search in the versions of a key with a linear walk, and counts its steps.
func TestUpTo(t *testing.T) {
	var all []*Version
	var newest *Version
	for i := range 3000 {
		newest = New(&KV{Key: []byte("k"), ModRevision: 2 * int64(i), Version: 1}, 0, newest)
		all = append(all, newest)
	}
	require.True(t, slices.Equal(all, newest.AppendAfter(nil, nil)))
	require.True(t, slices.Equal(all[10:21], all[20].AppendAfter(nil, all[9])))
	require.Nil(t, newest.UpTo(-1))
	for i, v := range all {
		require.EqualValues(t, i, v.depth)
		for _, revision := range []int64{2 * int64(i), 2*int64(i) + 1} {
			require.Same(t, v, newest.UpTo(revision))
		}
		steps := 0
		for at := newest; at != v; steps++ {
			if jump := at.link().jump; jump.revision >= v.revision {
				at = jump
			} else {
				at = at.Prev()
			}
		}
		require.LessOrEqual(t, steps, 3*12, "of 3000")
	}
}
