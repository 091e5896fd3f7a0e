package clusterpki

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// TestAccountKeys has two control planes over one store make the first key at once, and one of them change it.
func TestAccountKeys(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	one, two := NewAccountKeys(st), NewAccountKeys(st)
	ids := make(chan string, 2)
	for _, a := range []*AccountKeys{one, two} {
		go func() {
			keys, err := a.Read(context.Background())
			if err != nil || len(keys) != 1 {
				ids <- "bad"
				return
			}
			ids <- keys[0].ID()
		}()
	}
	first := <-ids
	require.NotEqual(t, "bad", first)
	require.Equal(t, first, <-ids, "they agree")

	for _, tt := range []struct{ keep, have int }{{1, 2}, {1, 2}, {5, 3}, {0, 1}} {
		before, err := two.Read(t.Context())
		require.NoError(t, err)
		require.NoError(t, one.Rotate(t.Context(), tt.keep))
		after, err := two.Read(t.Context())
		require.NoError(t, err)
		require.Len(t, after, tt.have)
		require.NotEqual(t, before[0].ID(), after[0].ID())
		if tt.keep > 0 {
			require.Equal(t, before[0].ID(), after[1].ID())
		}
	}
}
