package storetest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

func TestClusterPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.NewCluster(t, nil, "a", "b", "c")
		old := c.Leader()
		c.Isolate(old)
		require.NotEqual(t, old, c.Leader())
		c.Heal()
		require.NoError(t, c.Member(old).Health(t.Context()).Err())
	})
}

func TestClusterCutAndRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.NewCluster(t, nil, "a", "b", "c")
		put := func(member string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			_, err := c.Member(member).Put(ctx, store.PutRequest{Key: []byte(member)})
			return err
		}
		require.NoError(t, c.Member("c").TransferLeadership(t.Context(), "c"))
		c.Cut("b", "a")
		require.NoError(t, put("a"), "its link to the leader is intact")
		c.Stop("c")
		require.ErrorIs(t, put("c"), store.ErrClosed)
		require.ErrorIs(t, put("b"), context.DeadlineExceeded)
		c.Heal()
		require.NoError(t, put("b"))

		c.Stop("a")
		require.NoError(t, c.Member("b").Close())
		c.Start("b")
		_, found, err := c.Start("c").Get(t.Context(), []byte("b"))
		require.NoError(t, err)
		require.True(t, found, "disks outlast a stop")
	})
}
