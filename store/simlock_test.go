package store_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
)

// simLocks holds the contenders for one lock, and when each believed that it held the lock.
type simLocks struct {
	*simulation

	mu                         sync.Mutex
	beliefs                    [][2]time.Time // the periods in which a contender believed that it held the lock
	lost, writes, late, gaveUp int
}

// simLink is a member as seen by a process that can stop renewing its lease, because it hangs or its clock does.
type simLink struct {
	*store.Store
	stopped atomic.Bool
}

func (l *simLink) KeepAlive(ctx context.Context, id int64) (store.Lease, error) {
	if l.stopped.Load() {
		<-ctx.Done()
		return store.Lease{}, ctx.Err()
	}
	return l.Store.KeepAlive(ctx, id)
}

// contend runs one session after the other, each at some member, until ctx is done.
func (l *simLocks) contend(ctx context.Context, rnd *rand.Rand) {
	for ctx.Err() == nil {
		_, s := l.any(rnd)
		if s == nil {
			pause(ctx, 100*time.Millisecond)
			continue
		}
		link := &simLink{Store: s}
		opening, cancel := context.WithTimeout(ctx, 5*time.Second)
		session, err := concurrency.NewSession(opening, link, concurrency.SessionConfig{TTL: 4 * time.Second})
		cancel()
		if err != nil {
			pause(ctx, 100*time.Millisecond)
			continue
		}
		lock := concurrency.NewMutex(session, "lock")
		for ctx.Err() == nil && session.Err() == nil {
			l.turn(ctx, link, session, lock, rnd)
		}
		if ctx.Err() == nil {
			l.count(&l.lost)
		}
		if rnd.IntN(3) == 0 {
			session.Orphan() // it dies, and its lease expires
		} else {
			_ = session.Close()
		}
	}
}

func (l *simLocks) count(n *int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*n++
}

// turn locks, writes with the token, and unlocks; or it hangs, and writes too late.
func (l *simLocks) turn(ctx context.Context, link *simLink, session *concurrency.Session, lock *concurrency.Mutex, rnd *rand.Rand) {
	waiting, cancel := context.WithTimeout(ctx, time.Duration(1+rnd.IntN(15))*time.Second)
	defer cancel()
	take := lock.Lock
	if rnd.IntN(5) == 0 {
		take = lock.TryLock
	}
	if take(waiting) != nil {
		l.count(&l.gaveUp)
		pause(ctx, time.Duration(rnd.IntN(500))*time.Millisecond)
		return
	}
	if rnd.IntN(3) == 0 {
		link.stopped.Store(true)
	}
	began := time.Now()
	last := began
	for n := rnd.IntN(5); n >= 0 || link.stopped.Load(); n-- {
		l.write(session.Context(), link, lock)
		pause(session.Context(), time.Duration(rnd.IntN(200))*time.Millisecond)
		if session.Err() != nil {
			break
		}
		last = time.Now()
	}
	l.mu.Lock()
	l.beliefs = append(l.beliefs, [2]time.Time{began, last})
	l.mu.Unlock()
	if link.stopped.Load() {
		pause(ctx, time.Duration(3+rnd.IntN(10))*time.Second)
		l.write(ctx, link, lock)
	}
	leaving, stop := context.WithTimeout(ctx, time.Duration(rnd.IntN(2000))*time.Millisecond)
	defer stop()
	_ = lock.Unlock(leaving) // if this is canceled, the session completes it
}

// write records this contender as the owner, which only the owner may do.
func (l *simLocks) write(ctx context.Context, link *simLink, lock *concurrency.Mutex) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	token := lock.IsOwner()
	res, err := link.Txn(ctx, store.Txn{
		Compares: []store.Compare{token},
		Then:     []store.Op{{Put: &store.PutRequest{Key: []byte("owner"), Value: fmt.Appendf(nil, "%s %d", token.Key, token.Number)}}},
	})
	switch {
	case err != nil:
	case res.Succeeded:
		l.count(&l.writes)
	default:
		l.count(&l.late)
	}
}

// judge checks the history of all writes by owners.
func (l *simLocks) judge(ctx context.Context, t *testing.T, s *store.Store) {
	first := func(req store.RangeRequest) *store.KV {
		res, err := s.Range(ctx, req)
		require.NoError(t, err)
		if len(res.KVs) == 0 {
			return nil
		}
		return &res.KVs[0]
	}
	newest, found := int64(1<<62), 0
	for wrote := first(store.RangeRequest{Key: []byte("owner")}); wrote != nil; found++ {
		owner := first(store.RangeRequest{
			Key: []byte("lock/"), End: store.PrefixEnd([]byte("lock/")), Revision: wrote.ModRevision, SortBy: store.SortByCreate, Limit: 1,
		})
		require.NotNil(t, owner)
		require.Equal(t, string(wrote.Value), fmt.Sprintf("%s %d", owner.Key, owner.CreateRevision),
			"at revision %d somebody wrote whose turn it was not", wrote.ModRevision)
		require.LessOrEqual(t, owner.CreateRevision, newest, "who asked first has the lock first")
		newest = owner.CreateRevision
		wrote = first(store.RangeRequest{Key: []byte("owner"), Revision: wrote.ModRevision - 1})
	}
	require.GreaterOrEqual(t, found, l.writes)
	for i, a := range l.beliefs {
		for _, b := range l.beliefs[:i] {
			require.False(t, a[0].Before(b[1]) && b[0].Before(a[1]), "two believed to have the lock: %v and %v", a, b)
		}
	}
}

// TestLocks has contenders lock at all members while those are partitioned, restarted and crashed.
func TestLocks(t *testing.T) {
	testenv.Long(t)
	var late atomic.Int64
	t.Run("schedule", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+uint64(*schedules); seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { late.Add(int64(testLocks(t, seed))) })
			})
		}
	})
	if *schedules >= 8 && !t.Failed() { // each new leader renews all leases, so few expire in one schedule
		require.Positive(t, late.Load(), "the token has refused nobody")
	}
}

// testLocks runs one schedule, and returns how many writes the fencing token has rejected.
func testLocks(t *testing.T, seed uint64) (late int) {
	l := &simLocks{simulation: newSeededSimulation(seed)}
	ctx := t.Context()
	for _, name := range simNames {
		require.NoError(t, l.open(ctx, name))
	}
	defer func() {
		for _, name := range simNames {
			require.NoError(t, l.close(name))
		}
		l.ending.Wait()
	}()
	running, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	var contenders sync.WaitGroup
	for id := range uint64(6) {
		contenders.Go(func() { l.contend(running, rand.New(rand.NewPCG(seed, id))) })
	}
	l.breakThings(running, rand.New(rand.NewPCG(seed, 200)))
	contenders.Wait()
	for _, name := range simNames { // no leftover key blocks other contenders
		waiting, stop := context.WithTimeout(ctx, time.Minute)
		session, err := concurrency.NewSession(waiting, l.member(name), concurrency.SessionConfig{})
		require.NoError(t, err)
		require.NoError(t, concurrency.NewMutex(session, "lock").Lock(waiting))
		require.NoError(t, session.Close())
		stop()
	}
	require.True(t, l.settle(ctx), "%v", l.problems)
	l.judge(ctx, t, l.member("a"))
	require.Empty(t, l.problems)
	t.Logf("%d turns, %d writes, %d refused by the token, %d sessions lost, %d gave up", len(l.beliefs), l.writes, l.late, l.lost, l.gaveUp)
	require.Positive(t, min(l.writes, l.lost, l.gaveUp, len(l.beliefs)))
	return l.late
}
