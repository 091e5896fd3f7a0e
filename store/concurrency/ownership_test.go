package concurrency_test

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
	"github.com/keelson-dev/keelson/store/storetest"
)

func requireEnds(t *testing.T, owned context.Context, cause error) {
	t.Helper()
	select {
	case <-owned.Done():
	case <-time.After(time.Second):
	}
	require.ErrorIs(t, context.Cause(owned), cause)
}

func TestContextEndsWithOwnership(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		held := session(t, s, concurrency.SessionConfig{})
		e := concurrency.NewElection(held, "a")
		requireEnds(t, e.Context(), concurrency.ErrNotOwner)
		lead := func() context.Context {
			campaign, cancel := context.WithCancel(ctx)
			require.NoError(t, e.Campaign(campaign, "1"))
			cancel()
			owned := e.Context()
			require.NoError(t, e.Campaign(ctx, "2"))
			time.Sleep(time.Second)
			require.NoError(t, owned.Err())
			return owned
		}

		owned := lead()
		require.NoError(t, e.Resign(ctx))
		require.ErrorIs(t, context.Cause(owned), concurrency.ErrNotOwner)

		owned = lead()
		_, err := s.Delete(ctx, store.DeleteRequest{Key: []byte(e.Key())})
		require.NoError(t, err)
		requireEnds(t, owned, concurrency.ErrNotOwner)

		owned = lead()
		require.NoError(t, held.Close())
		require.ErrorIs(t, context.Cause(owned), concurrency.ErrSessionEnded)

		e = concurrency.NewElection(session(t, s, concurrency.SessionConfig{}), "a")
		owned = lead()
		require.NoError(t, s.Close())
		requireEnds(t, owned, store.ErrClosed)
	})
}

func TestLateUnlockSparesTheNextOwner(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		shared := mutex(t, s, "a")
		require.NoError(t, shared.Lock(ctx))
		locked := begin(func() error { return shared.Lock(ctx) })
		_, err := s.Delete(ctx, store.DeleteRequest{Key: []byte(shared.Key())})
		require.NoError(t, err)
		requireEnds(t, shared.Context(), concurrency.ErrNotOwner)
		time.Sleep(time.Second)
		require.ErrorIs(t, shared.Unlock(ctx), concurrency.ErrNotOwner)
		require.NoError(t, <-locked)
		require.NoError(t, shared.Context().Err())
	})
}

// unwatched is a store whose watches fail until a given time.
type unwatched struct {
	concurrency.Store
	until time.Time
}

func (s unwatched) Watch(ctx context.Context, req store.WatchRequest) (*store.Watcher, error) {
	if time.Now().Before(s.until) {
		return nil, errors.New("unavailable")
	}
	return s.Store.Watch(ctx, req)
}

func TestContextAfterCompaction(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		late := unwatched{Store: s, until: time.Now().Add(5 * time.Second)}
		kept, lost := mutex(t, late, "a"), mutex(t, late, "b")
		require.NoError(t, kept.Lock(ctx))
		require.NoError(t, lost.Lock(ctx))
		_, err := s.Delete(ctx, store.DeleteRequest{Key: []byte(lost.Key())})
		require.NoError(t, err)
		put, err := s.Put(ctx, store.PutRequest{Key: []byte("other")})
		require.NoError(t, err)
		require.NoError(t, s.Compact(ctx, put.Revision))
		time.Sleep(10 * time.Second)
		requireEnds(t, lost.Context(), concurrency.ErrNotOwner)
		require.NoError(t, kept.Context().Err())
		_, err = s.Delete(ctx, store.DeleteRequest{Key: []byte(kept.Key())})
		require.NoError(t, err)
		requireEnds(t, kept.Context(), concurrency.ErrNotOwner)
	})
}

func TestCutOffOwnerStopsBeforeItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.NewCluster(t, nil, "a", "b", "c")
		require.NoError(t, c.Member("a").TransferLeadership(t.Context(), "a"))
		old, bystander := mutex(t, c.Member("a"), "x"), mutex(t, c.Member("c"), "y")
		require.NoError(t, old.Lock(t.Context()))
		require.NoError(t, bystander.Lock(t.Context()))
		owned := old.Context()
		c.Isolate("a")
		require.NoError(t, mutex(t, c.Member("b"), "x").Lock(t.Context()))
		require.ErrorIs(t, context.Cause(owned), concurrency.ErrSessionEnded)
		require.NoError(t, bystander.Context().Err(), "a failover of the store ends no ownership")
	})
}

func TestWatchReportsNoLeader(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		e := concurrency.NewElection(session(t, s, concurrency.SessionConfig{}), "a")
		pull, stop := iter.Pull2(e.Watch(ctx))
		defer stop()
		next := func() store.KV {
			leader, err, _ := pull()
			require.NoError(t, err)
			return leader
		}
		require.Zero(t, next())
		require.NoError(t, e.Campaign(ctx, ""))
		require.Equal(t, e.Key(), string(next().Key))
		require.NoError(t, e.Resign(ctx))
		require.Zero(t, next())
	})
}
