package concurrency_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
	"github.com/keelson-dev/keelson/store/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// each runs a test with a lone store, and with the leader and a follower of a cluster of three. Nothing may outlast its context.
func each(t *testing.T, test func(ctx context.Context, t *testing.T, s storetest.Store)) {
	for name, open := range map[string]storetest.Opener{
		"memory": storetest.Memory, "leader": storetest.Leader, "follower": storetest.Follower,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := storetest.Open(t, open, store.Config{})
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				test(ctx, t, s)
			})
		})
	}
}

func session(t *testing.T, s concurrency.Store, cfg concurrency.SessionConfig) *concurrency.Session {
	t.Helper()
	session, err := concurrency.NewSession(t.Context(), s, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = session.Close() })
	return session
}

func mutex(t *testing.T, s concurrency.Store, name string) *concurrency.Mutex {
	t.Helper()
	return concurrency.NewMutex(session(t, s, concurrency.SessionConfig{}), name)
}

// begin runs f, and returns when f blocks or returns.
func begin(f func() error) (done chan error) {
	done = make(chan error, 1)
	go func() { done <- f() }()
	synctest.Wait()
	return done
}

// owns reports whether a transaction with the fencing token succeeds.
func owns(t *testing.T, s storetest.Store, token store.Compare) bool {
	t.Helper()
	res, err := s.Txn(t.Context(), store.Txn{Compares: []store.Compare{token}})
	require.NoError(t, err)
	return res.Succeeded
}

// left returns the keys that remain in the store.
func left(t *testing.T, s storetest.Store) (keys []string) {
	t.Helper()
	res, err := s.Range(t.Context(), store.RangeRequest{Key: []byte{0}, End: []byte{0}})
	require.NoError(t, err)
	for _, kv := range res.KVs {
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// unrenewed is a store whose leases cannot be renewed while it is cut off.
type unrenewed struct {
	concurrency.Store
	cut bool
}

func (s *unrenewed) KeepAlive(ctx context.Context, id int64) (store.Lease, error) {
	if s.cut {
		<-ctx.Done()
		return store.Lease{}, ctx.Err()
	}
	return s.Store.KeepAlive(ctx, id)
}

func TestSessionOutlivesItsTTL(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		held := session(t, s, concurrency.SessionConfig{TTL: 3 * time.Second})
		lock := concurrency.NewMutex(held, "a")
		require.NoError(t, lock.Lock(ctx))
		time.Sleep(time.Minute)
		require.NoError(t, held.Err())
		require.True(t, owns(t, s, lock.IsOwner()))
	})
}

// TestSessionLost checks that a session whose lease is not renewed ends before another session gets its lock.
func TestSessionLost(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		far := &unrenewed{Store: s}
		for range 20 { // several goroutines wake at the expiry, in any order
			lost := session(t, far, concurrency.SessionConfig{TTL: 3 * time.Second})
			old := concurrency.NewMutex(lost, "a")
			require.NoError(t, old.Lock(ctx))
			next := mutex(t, s, "a")
			locked := begin(func() error { return next.Lock(ctx) })
			far.cut = true
			last := time.Now()
			for lost.Err() == nil {
				last = time.Now()
				time.Sleep(time.Second)
			}
			require.ErrorIs(t, context.Cause(lost.Context()), concurrency.ErrSessionEnded)
			require.ErrorContains(t, lost.Err(), "not renewed for 3s")
			require.NotErrorIs(t, lost.Err(), context.DeadlineExceeded)
			require.NoError(t, <-locked)
			require.True(t, last.Before(time.Now()))
			far.cut = false

			require.ErrorIs(t, old.Unlock(ctx), concurrency.ErrSessionEnded)
			require.ErrorIs(t, old.Lock(ctx), concurrency.ErrSessionEnded)
			require.False(t, owns(t, s, old.IsOwner()))
			require.True(t, owns(t, s, next.IsOwner()), "a late unlock does no harm")
			require.NoError(t, next.Unlock(ctx))
		}
	})
}

// TestErrKnowsTheTime calls Err at the very moment at which the session expires, when the session's own timer may not have fired.
func TestErrKnowsTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.Open(t, storetest.Memory, store.Config{})
		other := mutex(t, s, "a")
		for range 100 {
			require.NoError(t, other.Lock(t.Context()))
			one := session(t, &unrenewed{Store: s, cut: true}, concurrency.SessionConfig{TTL: time.Second})
			locked := begin(func() error { return concurrency.NewMutex(one, "a").Lock(t.Context()) })
			time.Sleep(900 * time.Millisecond)
			require.NoError(t, other.Unlock(t.Context()))
			require.ErrorIs(t, one.Err(), concurrency.ErrSessionEnded)
			require.ErrorIs(t, <-locked, concurrency.ErrSessionEnded)
		}
	})
}

func TestSessionRevoked(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		one := session(t, s, concurrency.SessionConfig{})
		_, err := s.Revoke(ctx, one.Lease())
		require.NoError(t, err)
		<-one.Context().Done()
		require.ErrorIs(t, one.Err(), store.ErrLeaseNotFound)
		require.ErrorIs(t, one.Err(), concurrency.ErrSessionEnded)
		require.NoError(t, one.Close())
		require.NoError(t, one.Close(), "again")
	})
}

func TestStoreClosed(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		holder := session(t, s, concurrency.SessionConfig{})
		require.NoError(t, concurrency.NewMutex(holder, "a").Lock(ctx))
		waits := mutex(t, s, "a")
		locked := begin(func() error { return waits.Lock(ctx) })
		require.NoError(t, s.Close())
		require.ErrorIs(t, <-locked, store.ErrClosed)
		<-holder.Context().Done()
		require.ErrorIs(t, holder.Err(), store.ErrClosed)
		require.ErrorIs(t, holder.Close(), store.ErrClosed)
	})
}

func TestSessionTakenUp(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		old := session(t, s, concurrency.SessionConfig{TTL: 10 * time.Second})
		lock, other := concurrency.NewMutex(old, "a"), mutex(t, s, "a")
		require.NoError(t, lock.Lock(ctx))
		token := lock.Revision()
		old.Orphan()
		require.NoError(t, old.Close(), "it has nothing left to revoke")
		require.ErrorIs(t, lock.Unlock(ctx), concurrency.ErrSessionEnded)
		require.ErrorIs(t, other.TryLock(ctx), concurrency.ErrLocked)

		fresh := session(t, s, concurrency.SessionConfig{Lease: old.Lease()})
		again := concurrency.NewMutex(fresh, "a")
		require.NoError(t, again.TryLock(ctx))
		require.Equal(t, token, again.Revision())
		time.Sleep(time.Minute)
		require.True(t, owns(t, s, again.IsOwner()))
		fresh.Orphan()
		require.NoError(t, other.Lock(ctx), "the lease runs out")
		_, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{Lease: old.Lease()})
		require.ErrorIs(t, err, store.ErrLeaseNotFound)
	})
}

func TestMutexIsFair(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		first := mutex(t, s, "a")
		require.NoError(t, first.Lock(ctx))
		order := make(chan int, 10)
		var all []chan error
		for i := range 10 {
			m := mutex(t, s, "a")
			all = append(all, begin(func() error {
				if err := m.Lock(ctx); err != nil {
					return err
				}
				order <- i
				time.Sleep(time.Second)
				return m.Unlock(ctx)
			}))
			time.Sleep(time.Second) // a cluster needs a moment to apply it
		}
		require.ErrorIs(t, mutex(t, s, "a").TryLock(ctx), concurrency.ErrLocked)
		require.NoError(t, mutex(t, s, "b").TryLock(ctx))
		require.NoError(t, first.Unlock(ctx))
		for i, done := range all {
			require.NoError(t, <-done)
			require.Equal(t, i, <-order)
		}
	})
}

// TestGivenUp checks that canceled waiters block no others, wherever they were when their context was canceled.
func TestGivenUp(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		first, last := mutex(t, s, "a"), mutex(t, s, "a")
		require.NoError(t, first.Lock(ctx))
		impatient := session(t, s, concurrency.SessionConfig{})
		var all []chan error
		for i := range 5 {
			short, cancel := context.WithTimeout(ctx, time.Duration(i)*time.Second)
			defer cancel()
			all = append(all, begin(func() error { return concurrency.NewMutex(impatient, "a").Lock(short) }))
		}
		time.Sleep(500 * time.Millisecond)
		locked := begin(func() error { return last.Lock(ctx) })
		for _, done := range all {
			require.ErrorIs(t, <-done, context.DeadlineExceeded)
		}
		require.NoError(t, first.Unlock(ctx))
		require.NoError(t, <-locked)
		locked = begin(func() error { return concurrency.NewMutex(impatient, "a").Lock(ctx) })
		impatient.Orphan()
		require.ErrorIs(t, <-locked, concurrency.ErrSessionEnded)
		require.Equal(t, []string{last.Key()}, left(t, s), "who takes up the lease has no place that it doesn't know of")
		over, cancel := context.WithCancel(ctx)
		cancel()
		require.ErrorIs(t, last.Unlock(over), context.Canceled)
		time.Sleep(time.Second)
		require.Empty(t, left(t, s), "it is unlocked all the same")
	})
}

// TestOneSession checks that goroutines that share a session exclude each other.
func TestOneSession(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		shared := session(t, s, concurrency.SessionConfig{})
		one, two := concurrency.NewMutex(shared, "a"), concurrency.NewMutex(shared, "a")
		require.NoError(t, one.Lock(ctx))
		require.ErrorIs(t, two.TryLock(ctx), concurrency.ErrLocked)
		require.False(t, owns(t, s, two.IsOwner()))
		locked := begin(func() error { return two.Lock(ctx) })
		require.Empty(t, locked)
		require.NoError(t, one.Unlock(ctx))
		require.NoError(t, <-locked)
		require.ErrorIs(t, one.Unlock(ctx), concurrency.ErrNotOwner)
		require.True(t, owns(t, s, two.IsOwner()))
		require.False(t, owns(t, s, one.IsOwner()))
		locked = begin(func() error { return one.Lock(ctx) })
		require.NoError(t, shared.Close())
		require.ErrorIs(t, <-locked, concurrency.ErrSessionEnded, "nobody waits for ever")
	})
}

func TestMistakes(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		_, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{TTL: 30})
		require.EqualError(t, err, `store: session: `+store.ErrConfig.Error()+`: TTL is 30ns, want 1s or more, or 0 for 1m0s`)
		one := session(t, s, concurrency.SessionConfig{})
		lock := func(name string) error { return concurrency.NewMutex(one, name).Lock(ctx) }
		require.ErrorIs(t, lock(""), store.ErrEmptyKey)
		require.ErrorIs(t, concurrency.NewMutex(one, "a").Unlock(ctx), concurrency.ErrNotOwner)

		_, err = s.Put(ctx, store.PutRequest{Key: []byte("/registry/pods/web")})
		require.NoError(t, err)
		for _, err := range []error{lock("/registry"), concurrency.NewElection(one, "/registry").Campaign(ctx, "")} {
			require.ErrorIs(t, err, store.ErrInvalid)
			require.ErrorContains(t, err, `"/registry/pods/web" is no session's`)
		}
		_, err = concurrency.NewElection(one, "/registry").Leader(ctx)
		require.ErrorIs(t, err, store.ErrInvalid)
		require.NoError(t, lock("jobs/reindex"))
		require.ErrorContains(t, lock("jobs"), "wait for itself")
		require.Len(t, left(t, s), 2, "what is refused leaves nothing")

		gone := concurrency.NewMutex(one, "gone")
		require.NoError(t, gone.Lock(ctx))
		_, err = s.Delete(ctx, store.DeleteRequest{Key: []byte(gone.Key())})
		require.NoError(t, err)
		require.False(t, owns(t, s, gone.IsOwner()))
		require.ErrorIs(t, gone.Unlock(ctx), concurrency.ErrNotOwner)
		require.NoError(t, gone.Lock(ctx))
	})
}

func TestElection(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		dying := session(t, s, concurrency.SessionConfig{})
		one := concurrency.NewElection(dying, "a")
		two := concurrency.NewElection(session(t, s, concurrency.SessionConfig{}), "a")
		seen := make(chan string, 10)
		observed := begin(func() error {
			for leader, err := range two.Observe(ctx) {
				if err != nil {
					return err
				}
				seen <- fmt.Sprintf("%s %t", leader.Value, leader.CreateRevision == one.Revision())
			}
			return nil
		})
		_, err := two.Leader(ctx)
		require.ErrorIs(t, err, concurrency.ErrNoLeader)
		require.ErrorIs(t, one.Proclaim(ctx, ""), concurrency.ErrNotOwner)
		require.NoError(t, one.Campaign(ctx, "1"))
		require.Contains(t, <-seen, "1 ")
		won := begin(func() error { return two.Campaign(ctx, "2") })
		require.NoError(t, one.Proclaim(ctx, "1 still"))
		require.Equal(t, "1 still true", <-seen)
		require.NoError(t, one.Campaign(ctx, "1 again"), "it leads already")
		require.Equal(t, "1 again true", <-seen)
		require.Empty(t, won)
		require.NoError(t, one.Resign(ctx))
		require.NoError(t, <-won)
		require.Equal(t, "2 false", <-seen)
		require.Greater(t, two.Revision(), one.Revision())

		won = begin(func() error { return one.Campaign(ctx, "1") })
		_, err = s.Delete(ctx, store.DeleteRequest{Key: []byte(two.Key())})
		require.NoError(t, err)
		require.NoError(t, <-won)
		require.ErrorIs(t, two.Proclaim(ctx, ""), concurrency.ErrNotOwner)
		require.Zero(t, two.Revision())
		won = begin(func() error { return two.Campaign(ctx, "2") })
		require.NoError(t, dying.Close())
		require.NoError(t, <-won)
		leader, err := one.Leader(ctx)
		require.NoError(t, err, "to look takes no session")
		require.Equal(t, "2", string(leader.Value))
		require.True(t, owns(t, s, two.IsOwner()))
		cancel()
		require.ErrorIs(t, <-observed, context.Canceled)
	})
}
