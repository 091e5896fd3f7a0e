package store_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

func TestKeepAliveWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim, ctx := newSimulation(), t.Context()
		for _, name := range simNames {
			require.NoError(t, sim.open(ctx, name))
			defer func() { require.NoError(t, sim.close(name)) }()
		}
		a := sim.member("a")
		lease, err := a.Grant(ctx, 0, 10*time.Second)
		require.NoError(t, err)
		applied := func() uint64 {
			_, err := a.Revision(ctx)
			require.NoError(t, err)
			status, err := a.Status(ctx)
			require.NoError(t, err)
			return status.Applied
		}
		for _, leader := range simNames {
			require.NoError(t, a.TransferLeadership(ctx, leader))
			<-time.After(3 * time.Second)
			before := applied()
			for _, name := range simNames {
				renewed, err := sim.member(name).KeepAlive(ctx, lease.ID)
				require.NoError(t, err)
				require.Equal(t, lease, renewed)
				<-time.After(6 * time.Second)
				status, err := a.TimeToLive(ctx, lease.ID)
				require.NoError(t, err)
				require.InDelta(t, 4, status.Remaining.Seconds(), 0.5)
			}
			require.Equal(t, before, applied())
		}
		before := applied()
		synctest.Wait()
		sim.member("c").HearEarlierRelease("b")
		_, err = sim.member("c").KeepAlive(ctx, lease.ID)
		require.NoError(t, err)
		require.Greater(t, applied(), before, "that member keeps time only from the log")

		<-time.After(11 * time.Second)
		_, err = a.KeepAlive(ctx, lease.ID)
		require.ErrorIs(t, err, store.ErrLeaseNotFound)
	})
}
