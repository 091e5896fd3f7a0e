package store_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// Of five members one is down, so only two of the others can be removed.
func TestConcurrentRemovalsKeepTheQuorum(t *testing.T) {
	for name, targets := range map[string][]string{"followers": {"b", "c", "d"}, "the leader too": {"a", "b", "c"}} {
		t.Run(name, func(t *testing.T) {
			withFaultyFleet(t, 5, func(t *testing.T, f *faultyFleet) {
				f.close(t, "e") // the leader's last report on it is still good
				via := f.members[map[string]string{"b": "a", "a": "d"}[targets[0]]]
				var rejections atomic.Int32
				var calls sync.WaitGroup
				for _, target := range append(targets, targets...) {
					calls.Go(func() {
						if err := via.RemoveMember(t.Context(), target); err != nil {
							assert.ErrorIs(t, err, store.ErrMember)
							assert.ErrorContains(t, err, "it takes 2 of 2 voters, and 1 would be healthy; e: it does not respond")
							rejections.Add(1)
						}
					})
				}
				calls.Wait()
				require.EqualValues(t, 2, rejections.Load(), "both calls for one of the targets")
				members, err := via.Members(t.Context())
				require.NoError(t, err)
				require.Len(t, members, 3)
				require.NoError(t, via.RemoveMember(t.Context(), "e"))
				_, err = via.Put(t.Context(), store.PutRequest{Key: []byte("k")})
				require.NoError(t, err)
			})
		})
	}
}

// The first leader is still waiting for a member when its successor removes another.
func TestRemovalIsCheckedAgainByTheNextLeader(t *testing.T) {
	withFaultyFleet(t, 5, func(t *testing.T, f *faultyFleet) {
		ctx, a := t.Context(), f.members["a"]
		f.close(t, "e")
		require.NoError(t, a.RemoveMember(ctx, "d"))
		result := make(chan error)
		f.net.slow(200*time.Millisecond, direction{"c", "a"})
		require.NoError(t, a.AddMember(ctx, store.Peer{Name: "x", Addr: "x"}))
		go func() { result <- a.RemoveMember(ctx, "b") }() // leaves a, c and e
		synctest.Wait()
		require.NoError(t, f.members["b"].Campaign(ctx))
		require.NoError(t, f.members["b"].RemoveMember(ctx, "c"))
		require.ErrorContains(t, <-result, "no quorum without b")
		require.Equal(t, []string{"a", "b", "e"}, voters(t, a))
		f.put(t, "a", "k", "v")
	})
}

// The learner has reported that it is ready, and stops while its promotion waits for another change.
func TestStoppedLearnerIsNotPromoted(t *testing.T) {
	withFaultyFleet(t, 1, func(t *testing.T, f *faultyFleet) {
		ctx, a := t.Context(), f.members["a"]
		var ready atomic.Bool
		f.peers = append(f.peers, store.Peer{Name: "b", Addr: "b"})
		require.NoError(t, a.AddMember(ctx, f.peers[1]))
		f.open(t, "b", func(cfg *store.Config) { cfg.Join, cfg.Promotable = true, ready.Load })
		f.hasData(t, "b")
		time.Sleep(2 * time.Second)
		release := f.sims["a"].Hang()
		var other sync.WaitGroup
		other.Go(func() { assert.NoError(t, a.AddMember(ctx, store.Peer{Name: "x", Addr: "x"})) })
		synctest.Wait()
		ready.Store(true)
		time.Sleep(300 * time.Millisecond)
		f.close(t, "b")
		release()
		other.Wait()
		time.Sleep(5 * time.Second)
		require.Equal(t, []string{"a"}, voters(t, a))
		f.put(t, "a", "k", "v")
	})
}

func TestWrongAddressDoesNotCostTheQuorum(t *testing.T) {
	withFaultyFleet(t, 1, func(t *testing.T, f *faultyFleet) {
		ctx, a := t.Context(), f.members["a"]
		f.peers = []store.Peer{f.peers[0], {Name: "b", Addr: "b"}}
		require.NoError(t, a.AddMember(ctx, f.peers[1]))
		f.open(t, "b", func(cfg *store.Config) { cfg.Join = true })
		f.until(t, "b votes", func() bool { return len(voters(t, a)) == 2 })
		err := a.UpdateMember(ctx, store.Peer{Name: "b", Addr: "typo"})
		require.ErrorIs(t, err, store.ErrMember)
		require.ErrorContains(t, err, "b is not reachable at typo")
		f.put(t, "b", "k", "v")
	})
}

func TestRemoveAbandonedLearner(t *testing.T) {
	withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
		ctx, b := t.Context(), f.members["b"]
		d := store.Peer{Name: "d", Addr: "d"}
		f.peers = append(f.peers, d)
		require.NoError(t, b.AddMember(ctx, d))
		f.open(t, "d", func(cfg *store.Config) { cfg.Join, cfg.Promotable = true, func() bool { return false } })
		f.hasData(t, "d")
		require.ErrorIs(t, b.RemoveAbandonedLearner(ctx, d), store.ErrMember, "it runs")
		f.close(t, "d")
		f.close(t, "c")
		require.ErrorIs(t, b.RemoveAbandonedLearner(ctx, store.Peer{Name: "c", Addr: "c"}), store.ErrMember, "a voter")
		require.ErrorIs(t, b.RemoveAbandonedLearner(ctx, store.Peer{Name: "c"}), store.ErrMember, "no address")
		require.ErrorIs(t, b.RemoveAbandonedLearner(ctx, store.Peer{Name: "d", Addr: "before"}), store.ErrMember, "it has moved")
		time.Sleep(10 * time.Second)
		require.NoError(t, b.RemoveAbandonedLearner(ctx, d))
		require.NoError(t, b.RemoveAbandonedLearner(ctx, d))
		require.Len(t, statusOf(t, f.members["a"]).Members, 3)

		require.NoError(t, b.AddMember(ctx, d))
		time.Sleep(2 * time.Second)
		require.LessOrEqual(t, f.seen("a", "d").Silence, 2*time.Second, "the silence of its namesake does not count")
	})
}
