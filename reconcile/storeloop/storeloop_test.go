package storeloop_test

import (
	"context"
	"fmt"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/reconcile/storeloop"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

// succeed returns a message, so that the loop also remembers the status of removed keys.
func succeed(context.Context, reconcile.Request[string]) (reconcile.Result, error) {
	return reconcile.Result{Message: "done"}, nil
}

func open(t *testing.T) *store.Store {
	s, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func start(t *testing.T, lead reconcile.LeadFunc, sources ...reconcile.Source[string]) *reconcile.Loop[string] {
	return run(t, succeed, lead, sources...)
}

func run(t *testing.T, f reconcile.Func[string], lead reconcile.LeadFunc, sources ...reconcile.Source[string]) *reconcile.Loop[string] {
	loop, err := reconcile.New("test", f, reconcile.Config{Lead: lead}, sources...)
	require.NoError(t, err)
	done := make(chan error)
	go func() { done <- loop.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	return loop
}

func put(t *testing.T, s *store.Store, key string) {
	_, err := s.Put(t.Context(), store.PutRequest{Key: []byte(key)})
	require.NoError(t, err)
	synctest.Wait()
}

func remove(t *testing.T, s *store.Store, key string) {
	_, err := s.Delete(t.Context(), store.DeleteRequest{Key: []byte(key)})
	require.NoError(t, err)
	synctest.Wait()
}

func state(loop *reconcile.Loop[string], key string) string {
	status := loop.Status(key)
	return fmt.Sprintf("%s %v", status.Cause, status.Exists)
}

func TestPrefixCountsTheKeysBehindAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t)
		put(t, s, "/p/1/a")
		put(t, s, "/p/1/a")
		loop := start(t, nil, storeloop.Prefix(s, "/p/", path.Base))
		require.NoError(t, loop.Idle(t.Context()))
		put(t, s, "/q/a")
		require.Equal(t, "listed true", state(loop, "a"))
		put(t, s, "/p/2/a")
		put(t, s, "/p/2/a")
		remove(t, s, "/p/1/a")
		require.Equal(t, "changed true", state(loop, "a"))
		remove(t, s, "/p/2/a")
		require.Equal(t, "removed false", state(loop, "a"))
	})
}

func TestPrefixReportsWhatVanishedInACompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t)
		put(t, s, "/p/a")
		release := make(chan struct{})
		loop := start(t, nil, storeloop.Prefix(s, "/p/", func(name string) string {
			<-release
			return name
		}))
		synctest.Wait()
		remove(t, s, "/p/a")
		put(t, s, "/p/b")
		put(t, s, "/p/c")
		revision, err := s.Revision(t.Context())
		require.NoError(t, err)
		require.NoError(t, s.Compact(t.Context(), revision))
		synctest.Wait()
		close(release)
		synctest.Wait()
		require.ErrorIs(t, loop.Health(), store.ErrCompacted)
		time.Sleep(time.Second)
		require.NoError(t, loop.Health())
		require.Equal(t, "removed false", state(loop, "a"))
		require.Equal(t, "listed true", state(loop, "b"))
	})
}

func TestPrefixSurvivesAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := storetest.NewCluster(t, nil, "a", "b", "c")
		put(t, cluster.Member("b"), "/p/x")
		loop := start(t, nil, storeloop.Prefix(cluster.Member("a"), "/p/", path.Base))
		require.NoError(t, loop.Idle(t.Context()))
		cluster.Isolate("a")
		time.Sleep(30 * time.Second)
		remove(t, cluster.Member("b"), "/p/x")
		require.ErrorContains(t, loop.Health(), "source 1: no response from a quorum")
		require.Equal(t, "listed true", state(loop, "x"))
		cluster.Heal()
		time.Sleep(time.Minute)
		require.NoError(t, loop.Health())
		require.Equal(t, "removed false", state(loop, "x"))
	})
}

func TestElectionSurvivesALostSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := storetest.NewCluster(t, nil, "a", "b", "c")
		other := cluster.Member("c")
		put(t, other, "/p/x")
		terms := make(chan context.Context, 10)
		join := func(name string) *reconcile.Loop[string] {
			s := cluster.Member(name)
			return start(t, func(ctx context.Context) (context.Context, func(), error) {
				term, resign, err := storeloop.Election(s, "/leader", name, 10*time.Second)(ctx)
				if err == nil {
					terms <- term
				}
				return term, resign, err
			}, storeloop.Prefix(s, "/p/", path.Base))
		}
		holds := func(term context.Context) bool {
			fence, err := storeloop.Fence(term)
			require.NoError(t, err)
			result, err := other.Txn(t.Context(), store.Txn{Compares: []store.Compare{fence}})
			require.NoError(t, err)
			return result.Succeeded
		}
		a := join("a")
		first := <-terms
		b := join("b")
		time.Sleep(20 * time.Second)
		require.Equal(t, "listed true", state(a, "x"))
		require.Zero(t, b.Status("x"))
		require.True(t, holds(first))
		_, err := storeloop.Fence(t.Context())
		require.ErrorContains(t, err, "Config.Lead")

		cluster.Isolate("a")
		require.True(t, holds(<-terms))
		require.Error(t, first.Err(), "terms must not overlap")
		require.False(t, holds(first))
		require.NoError(t, b.Idle(t.Context()))
		require.Equal(t, "listed true", state(b, "x"))
		remove(t, other, "/p/x")
		time.Sleep(30 * time.Second)
		require.ErrorContains(t, a.Health(), "election: no response from a quorum")

		cluster.Heal()
		time.Sleep(time.Minute)
		require.NoError(t, a.Health())
		cluster.Isolate("b")
		require.NoError(t, a.Idle(t.Context()))
		require.Equal(t, "removed false", state(a, "x"))
		require.False(t, holds(first), "a later term does not revive the fence")
	})
}

func TestPermanentErrorsStopTheLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := func(lead reconcile.LeadFunc, sources ...reconcile.Source[string]) error {
			loop, err := reconcile.New("test", succeed, reconcile.Config{Lead: lead}, sources...)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			return loop.Run(ctx)
		}
		s := open(t)
		require.ErrorContains(t, run(nil, storeloop.Prefix(s, "", path.Base)), "a prefix that is not empty")
		require.ErrorContains(t, run(storeloop.Election(nil, "/leader", "a", 0)), "needs a store")
		require.ErrorIs(t, run(storeloop.Election(s, "/leader", "a", time.Millisecond)), store.ErrConfig)
		time.AfterFunc(time.Second, func() { _ = s.Close() })
		require.ErrorIs(t, run(nil, storeloop.Prefix(s, "/p/", path.Base)), store.ErrClosed)
		require.ErrorIs(t, run(storeloop.Election(s, "/leader", "a", 0)), store.ErrClosed)
	})
}

func TestLoopsShareATerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t)
		put(t, s, "/p/x")
		lead, source := storeloop.Election(s, "/leader", "a", 0), storeloop.Prefix(s, "/p/", path.Base)
		first, second := start(t, lead, source), start(t, lead, source)
		for range 2 {
			began := time.Now()
			time.Sleep(time.Second)
			require.WithinRange(t, first.Status("x").Began, began, time.Now())
			require.WithinRange(t, second.Status("x").Began, began, time.Now())
			leases, err := s.Leases(t.Context())
			require.NoError(t, err)
			require.Len(t, leases, 1)
			_, err = s.Revoke(t.Context(), leases[0])
			require.NoError(t, err)
		}
	})
}

func TestTheLastLoopHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t)
		lead := storeloop.Election(s, "/leader", "a", 0)
		ctx, stopFirst := context.WithCancel(t.Context())
		_, resignFirst, err := lead(ctx)
		require.NoError(t, err)
		term, resignSecond, err := lead(t.Context())
		require.NoError(t, err)
		rival := start(t, storeloop.Election(s, "/leader", "b", 0))
		rival.Enqueue("x")
		stopFirst()
		resignFirst()
		time.Sleep(2 * time.Minute)
		require.NoError(t, term.Err())
		require.Zero(t, rival.Status("x").Began)
		resignSecond()
		synctest.Wait()
		require.NotZero(t, rival.Status("x").Began)
	})
}

func TestQuorumLoss(t *testing.T) {
	for _, ttl := range []time.Duration{0, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			cluster := storetest.NewCluster(t, nil, "a", "b", "c")
			var loops []*reconcile.Loop[string]
			for _, name := range []string{"a", "b", "c"} {
				s := cluster.Member(name)
				loops = append(loops, start(t, storeloop.Election(s, "/leader", name, ttl), storeloop.Prefix(s, "/p/", path.Base)))
			}
			time.Sleep(5 * time.Second)
			cluster.Isolate("a")
			cluster.Isolate("b")
			for range 12 {
				time.Sleep(9 * time.Second)
				for _, loop := range loops {
					require.Error(t, loop.Health(), "TTL %v", ttl)
				}
			}
			cluster.Heal()
			put(t, cluster.Member(cluster.Leader()), "/p/x")
			time.Sleep(15 * time.Second)
			var states []string
			for _, loop := range loops {
				states = append(states, state(loop, "x"))
			}
			require.Regexp(t, "(listed|changed) true", states, "old leases must not delay the election")
			time.Sleep(10 * time.Second)
			for _, loop := range loops {
				require.NoError(t, loop.Health())
			}
		})
	}
}

func TestANewLeaderFindsOrphans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t)
		_, resign, err := storeloop.Election(s, "/leader", "a", 0)(t.Context())
		require.NoError(t, err)
		actual := func(ctx context.Context, keys *reconcile.Keys[string]) error {
			_, found, err := s.Get(ctx, []byte("/actual/x"))
			if found {
				keys.Enqueue("x")
			}
			return err
		}
		standby := start(t, storeloop.Election(s, "/leader", "b", 0), storeloop.Prefix(s, "/p/", path.Base), actual)
		put(t, s, "/p/x")
		put(t, s, "/actual/x")
		remove(t, s, "/p/x")
		resign()
		require.NoError(t, standby.Idle(t.Context()))
		require.Equal(t, "enqueued false", state(standby, "x"))
	})
}
