package store_test

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

func TestWatchMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := storetest.NewCluster(t, nil, "a", "b")
		s := c.Member("a")
		require.NoError(t, s.TransferLeadership(ctx, "a"))
		seen, ended := make(chan store.Membership, 100), make(chan error)
		go func() {
			for membership, err := range s.WatchMembership(ctx) {
				if err != nil {
					ended <- err
				}
				seen <- membership
			}
		}()
		var last store.Membership
		after := func(d time.Duration) store.Membership {
			time.Sleep(d)
			synctest.Wait()
			for len(seen) > 0 {
				next := <-seen
				require.NotEqual(t, last, next)
				last = next
			}
			return last
		}
		peers := []store.Peer{c.Peer("a"), c.Peer("b"), c.Peer("c")}
		require.Equal(t, store.Membership{Leader: "a", Voters: peers[:2]}, after(5100*time.Millisecond))
		require.NoError(t, s.AddMember(ctx, c.Peer("c")))
		require.Equal(t, peers[2:], after(0).Learners)
		c.Start("c")
		require.Equal(t, store.Membership{Leader: "a", Voters: peers}, after(10*time.Second))
		require.NoError(t, s.TransferLeadership(ctx, "b"))
		require.Equal(t, "b", after(0).Leader)
		c.Isolate("a")
		require.Equal(t, store.Membership{Voters: peers}, after(5*time.Second))
		require.NoError(t, c.Member("b").RemoveMember(ctx, "a"))
		c.Heal()
		require.ErrorIs(t, <-ended, store.ErrNotMember)
	})
}

func TestLeadershipWithoutPeers(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		ctx, cancel := context.WithCancel(t.Context())
		s, err := store.Open(ctx, store.Config{Dir: dir})
		require.NoError(t, err)
		next, stop := iter.Pull2(s.WatchMembership(ctx))
		membership, err, _ := next()
		require.NoError(t, err)
		require.Zero(t, membership)
		cancel()
		_, err, _ = next()
		require.ErrorIs(t, err, context.Canceled)
		stop()

		led, release := s.WithLeader(t.Context())
		require.NoError(t, led.Err())
		require.NoError(t, s.Close())
		<-led.Done()
		require.ErrorIs(t, context.Cause(led), store.ErrClosed)
		release()
	}
}
