package store_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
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

		<-time.After(11 * time.Second)
		_, err = a.KeepAlive(ctx, lease.ID)
		require.ErrorIs(t, err, store.ErrLeaseNotFound)
	})
}

func TestConcurrentRenewalsGetTheirOwnResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim, ctx := newSimulation(), t.Context()
		for _, name := range simNames {
			require.NoError(t, sim.open(ctx, name))
			defer func() { require.NoError(t, sim.close(name)) }()
		}
		leader, follower := sim.member("a"), sim.member("b")
		const leases, unknown = 7, 100
		for id := int64(1); id <= leases; id++ {
			_, err := leader.Grant(ctx, id, time.Duration(id)*time.Minute)
			require.NoError(t, err)
		}
		require.NoError(t, leader.TransferLeadership(ctx, "a"))
		<-time.After(3 * time.Second)
		for id := int64(1); id <= leases; id++ {
			_, err := leader.KeepAlive(ctx, id) // the first one of a term is written
			require.NoError(t, err)
		}
		before, err := leader.Status(ctx)
		require.NoError(t, err)

		var renewals sync.WaitGroup
		for i := range int64(5000) { // more than one batch takes
			renewals.Go(func() {
				if i == unknown {
					_, err := follower.KeepAlive(ctx, unknown)
					assert.ErrorIs(t, err, store.ErrLeaseNotFound)
					return
				}
				lease, err := follower.KeepAlive(ctx, 1+i%leases)
				assert.NoError(t, err)
				assert.Equal(t, time.Duration(1+i%leases)*time.Minute, lease.TTL)
			})
		}
		renewals.Wait()
		after, err := leader.Status(ctx)
		require.NoError(t, err)
		require.Less(t, after.Applied-before.Applied, uint64(5), "only the unknown lease goes through the log")
	})
}
