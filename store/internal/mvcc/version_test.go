package mvcc

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestUpTo compares a search in the versions of a key with a linear walk, and counts its steps.
func TestUpTo(t *testing.T) {
	var all []*Version
	for i := range 3000 {
		all = append(all, &Version{KV: KV{ModRevision: 2 * int64(i), Version: 1}})
	}
	newest := Chain(all)
	require.Equal(t, all, newest.Since(newest.Oldest()))
	require.Equal(t, all[10:21], all[20].Since(all[10]))
	require.Nil(t, newest.UpTo(-1))
	for i, v := range all {
		require.EqualValues(t, i, v.Depth)
		for _, revision := range []int64{2 * int64(i), 2*int64(i) + 1} {
			require.Same(t, v, newest.UpTo(revision))
		}
		steps := 0
		for at := newest; at != v; steps++ {
			if at.jump.ModRevision >= v.ModRevision {
				at = at.jump
			} else {
				at = at.Prev
			}
		}
		require.LessOrEqual(t, steps, 3*12, "of 3000")
	}
}
