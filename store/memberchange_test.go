package store_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// withSlowFleet runs a test on three members whose messages take a millisecond, so that calls overlap.
func withSlowFleet(t *testing.T, test func(t *testing.T, f *fleet, leader string, followers []string)) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"a", "b", "c"}
		f := newFleet(names...)
		defer f.closeAll(t)
		for _, name := range names {
			f.open(t, name, nil)
		}
		f.put(t, "a", "k", "v")
		<-time.After(3 * time.Second)
		leader := f.leader(t)
		var followers []string
		for _, name := range names {
			if name != leader {
				followers = append(followers, name)
			}
			for _, to := range names {
				f.net.slow(time.Millisecond, direction{name, to})
			}
		}
		test(t, f, leader, followers)
	})
}

func TestConcurrentAddsKeepTheMemberLimit(t *testing.T) {
	withSlowFleet(t, func(t *testing.T, f *fleet, leader string, followers []string) {
		var calls sync.WaitGroup
		for i := range 2 * store.MaxMembers {
			calls.Go(func() {
				name := fmt.Sprint("new-", i)
				if err := f.members[leader].AddMember(t.Context(), store.Peer{Name: name, Addr: name}); err != nil {
					assert.ErrorIs(t, err, store.ErrMember)
				}
			})
		}
		calls.Wait()
		require.Len(t, statusOf(t, f.members[leader]).Members, store.MaxMembers)
		late := store.Peer{Name: "late", Addr: "late"}
		want := f.members[leader].AddMember(t.Context(), late)
		require.ErrorIs(t, want, store.ErrMember)
		require.EqualError(t, f.members[followers[0]].AddMember(t.Context(), late), want.Error())
	})
}

func TestUpdateDoesNotUndoARemoval(t *testing.T) {
	withSlowFleet(t, func(t *testing.T, f *fleet, leader string, _ []string) {
		ctx, s := t.Context(), f.members[leader]
		require.NoError(t, s.AddMember(ctx, store.Peer{Name: "d", Addr: "d"}))
		var calls sync.WaitGroup
		calls.Go(func() { assert.NoError(t, s.AddMember(ctx, store.Peer{Name: "e", Addr: "e"})) }) // the others queue behind it
		synctest.Wait()
		calls.Go(func() { assert.NoError(t, s.RemoveMember(ctx, "d")) })
		synctest.Wait()
		err := s.UpdateMember(ctx, store.Peer{Name: "d", Addr: "elsewhere"})
		calls.Wait()
		require.ErrorIs(t, err, store.ErrMember)
		require.Len(t, statusOf(t, s).Members, 4)
	})
}

func TestPromotionDoesNotUndoARemoval(t *testing.T) {
	withSlowFleet(t, func(t *testing.T, f *fleet, leader string, _ []string) {
		ctx, s := t.Context(), f.members[leader]
		peer := store.Peer{Name: "d", Addr: "d"}
		f.peers = append(f.peers, peer)
		require.NoError(t, s.AddMember(ctx, peer))
		var caughtUp atomic.Bool
		asked, removed := make(chan struct{}), make(chan struct{})
		d := f.open(t, "d", func(cfg *store.Config) {
			cfg.Join = true
			cfg.Promotable = func() bool { // holds back the report on which the leader promotes
				if !caughtUp.Swap(false) {
					return false
				}
				close(asked)
				<-removed
				return true
			}
		})
		_, err := d.Revision(ctx)
		require.NoError(t, err)
		caughtUp.Store(true)
		<-asked
		err = s.RemoveMember(ctx, "d")
		close(removed)
		require.NoError(t, err)
		<-time.After(5 * time.Second)
		require.Len(t, statusOf(t, s).Members, 3)
	})
}

// A leader that is cut off cannot know that a member is absent: another leader may have added it.
func TestIsolatedLeaderDoesNotAnswerFromItsConfiguration(t *testing.T) {
	withSlowFleet(t, func(t *testing.T, f *fleet, leader string, followers []string) {
		for _, name := range followers {
			f.net.block(direction{leader, name}, direction{name, leader})
		}
		defer f.net.freeAll(false)
		ctx, cancel := contextWithTimeout(t, 5*time.Second)
		defer cancel()
		require.ErrorIs(t, f.members[leader].RemoveMember(ctx, "d"), context.DeadlineExceeded)
	})
}

func TestOneCallRemovesTheLeader(t *testing.T) {
	withSlowFleet(t, func(t *testing.T, f *fleet, leader string, followers []string) {
		var removals atomic.Int32
		var calls sync.WaitGroup
		for _, via := range append(followers, followers...) {
			calls.Go(func() {
				removed, err := f.members[via].RemoveMemberIfPresent(t.Context(), leader)
				assert.NoError(t, err)
				if removed {
					removals.Add(1)
				}
			})
		}
		calls.Wait()
		require.EqualValues(t, 1, removals.Load())
		for _, name := range followers {
			members, err := f.members[name].Members(t.Context())
			require.NoError(t, err)
			require.Len(t, members, 2)
		}
	})
}

// A transfer of leadership loses no response, so it leaves no doubt about which call made a change.
func TestOneCallRemovesAMemberDuringATransfer(t *testing.T) {
	for delay := time.Duration(0); delay < 10*time.Millisecond; delay += 500 * time.Microsecond {
		withSlowFleet(t, func(t *testing.T, f *fleet, leader string, followers []string) {
			ctx := t.Context()
			require.NoError(t, f.members[leader].AddMember(ctx, store.Peer{Name: "d", Addr: "d"}))
			var removals atomic.Int32
			var calls sync.WaitGroup
			calls.Go(func() {
				<-time.After(3 * time.Millisecond)
				assert.NoError(t, f.members[leader].TransferLeadership(ctx, followers[0]))
			})
			<-time.After(delay)
			for _, via := range f.members {
				for _, name := range []string{"d", "d", "unknown"} {
					calls.Go(func() {
						removed, err := via.RemoveMemberIfPresent(ctx, name)
						assert.NoError(t, err)
						if removed {
							assert.Equal(t, "d", name)
							removals.Add(1)
						}
					})
				}
			}
			calls.Wait()
			require.EqualValues(t, 1, removals.Load(), "with a delay of %s", delay)
		})
	}
}
