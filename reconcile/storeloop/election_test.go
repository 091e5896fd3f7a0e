package storeloop_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/reconcile/storeloop"
	"github.com/keelson-dev/keelson/store"
)

var errDown = errors.New("the database is down")

// candidate is a loop whose source fails while down is set.
type candidate struct {
	*reconcile.Loop[string]

	down  atomic.Bool
	terms atomic.Int32
}

func startCandidate(t *testing.T, s *store.Store, name string, down bool) *candidate {
	c := &candidate{}
	c.down.Store(down)
	election := storeloop.Election(s, "/leader", name, 0)
	lead := func(ctx context.Context) (context.Context, func(), error) {
		term, resign, err := election(ctx)
		if err == nil {
			c.terms.Add(1)
		}
		return term, resign, err
	}
	c.Loop = start(t, lead, reconcile.Poll(time.Second, func(context.Context) (map[string]bool, error) {
		if c.down.Load() {
			return nil, errDown
		}
		return map[string]bool{"x": true}, nil
	}))
	synctest.Wait()
	return c
}

func TestUnhealthyLeaderHandsOver(t *testing.T) {
	type list = func(ctx context.Context, stuck <-chan struct{}) error
	fail := func(context.Context, <-chan struct{}) error { return errDown }
	hang := func(ctx context.Context, _ <-chan struct{}) error {
		<-ctx.Done()
		return ctx.Err()
	}
	ignoreContext := func(_ context.Context, stuck <-chan struct{}) error {
		<-stuck
		return nil
	}
	for name, c := range map[string]struct {
		list  list
		from  time.Duration // when the source breaks
		after time.Duration // how long the leader then keeps its term
	}{
		"fails from the start":       {list: fail, after: time.Minute},
		"fails later":                {list: fail, from: time.Hour, after: time.Minute},
		"hangs from the start":       {list: hang, after: time.Minute},
		"hangs later":                {list: hang, from: time.Hour, after: 2 * time.Minute}, // Health reports it after the first
		"ignores its context":        {list: ignoreContext, after: 70 * time.Second},
		"ignores its context, later": {list: ignoreContext, from: time.Hour, after: 130 * time.Second},
	} {
		for _, others := range []int{0, 2} {
			t.Run(fmt.Sprintf("%s, with %d healthy loops", name, others), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, began, stuck := open(t), time.Now(), make(chan struct{})
					defer close(stuck)
					lead := storeloop.Election(s, "/leader", "a", 0)
					a := start(t, lead, reconcile.Poll(time.Second, func(ctx context.Context) (map[string]bool, error) {
						if time.Since(began) < c.from {
							return nil, nil
						}
						return nil, c.list(ctx, stuck)
					}))
					for range others {
						start(t, lead, storeloop.Prefix(s, "/p/", path.Base))
					}
					synctest.Wait()
					b := startCandidate(t, s, "b", false)

					time.Sleep(c.from + c.after - time.Second)
					require.Zero(t, b.terms.Load())
					time.Sleep(2 * time.Second)
					require.Equal(t, "listed true", state(b.Loop, "x"))
					require.ErrorContains(t, a.Health(), "resigned")
					time.Sleep(time.Hour)
					require.EqualValues(t, 1, b.terms.Load())
				})
			})
		}
	}
}

// The healthy loop wins the election again while the other's source still hangs.
func TestSourceThatHangsForeverBlocksNoLaterStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, stuck := open(t), make(chan struct{})
		unstick := sync.OnceFunc(func() { close(stuck) })
		defer unstick()
		var calls atomic.Int32
		lead := storeloop.Election(s, "/leader", "a", 0)
		a := start(t, lead, func(_ context.Context, keys *reconcile.Keys[string]) error {
			calls.Add(1)
			<-stuck
			keys.Add("x")
			return nil
		})
		start(t, lead)
		time.Sleep(10 * time.Minute)

		b := startCandidate(t, s, "b", false)
		time.Sleep(20 * time.Minute)
		require.Equal(t, "listed true", state(b.Loop, "x"))
		require.EqualValues(t, 1, calls.Load(), "the calls of a source never overlap")

		b.down.Store(true)
		time.Sleep(2 * time.Minute)
		unstick()
		time.Sleep(time.Second)
		require.Equal(t, "listed true", state(a, "x"))
		require.NoError(t, a.Health())
	})
}

func TestHandoverWaitsForTheReconcilesOfAllLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, finish := open(t), make(chan struct{})
		lead := storeloop.Election(s, "/leader", "a", 0)
		start(t, lead, func(context.Context, *reconcile.Keys[string]) error { return errDown })
		quick := start(t, lead)
		run(t, func(context.Context, reconcile.Request[string]) (reconcile.Result, error) {
			<-finish
			return reconcile.Result{}, nil
		}, lead).Enqueue("x")
		synctest.Wait()
		b := startCandidate(t, s, "b", false)

		time.Sleep(10 * time.Minute)
		assert.Zero(t, b.terms.Load())
		close(finish)
		time.Sleep(time.Second)
		require.EqualValues(t, 1, b.terms.Load())

		b.down.Store(true)
		quick.Enqueue("x")
		time.Sleep(70 * time.Second)
		require.Equal(t, "enqueued false", state(quick, "x"), "the loops campaign again")
	})
}

func TestLoopThatFailsPermanentlyLeavesTheTermToTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := storeloop.Election(open(t), "/leader", "a", 0)
		term, resign, err := lead(t.Context())
		require.NoError(t, err)
		defer resign()
		loop, err := reconcile.New("test", succeed, reconcile.Config{Lead: lead}, func(context.Context, *reconcile.Keys[string]) error {
			return reconcile.Terminal(errDown)
		})
		require.NoError(t, err)
		require.ErrorIs(t, loop.Run(t.Context()), errDown)
		require.NoError(t, term.Err())
	})
}

func TestLoopThatCannotResignKeepsASharedTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := storeloop.Election(open(t), "/leader", "a", 0)
		keep := func(ctx context.Context) (context.Context, func(), error) {
			term, _, err := lead(ctx)
			return term, nil, err
		}
		keeper := start(t, keep, func(context.Context, *reconcile.Keys[string]) error { return nil })
		start(t, lead, func(context.Context, *reconcile.Keys[string]) error { return errDown })

		time.Sleep(time.Hour)
		keeper.Enqueue("x")
		synctest.Wait()
		require.NotEqual(t, state(keeper, "never enqueued"), state(keeper, "x"), "it has been reconciled")
	})
}

func TestFailingCandidatesKeepCampaigning(t *testing.T) {
	for _, names := range [][]string{{"a"}, {"a", "b"}} {
		synctest.Test(t, func(t *testing.T) {
			s := open(t)
			var last *candidate
			for _, name := range names {
				last = startCandidate(t, s, name, true)
			}
			time.Sleep(time.Duration(len(names)) * 50 * time.Minute)
			require.EqualValues(t, 6, last.terms.Load(), "terms of 1, 2, 4, 8 and 16 minutes have passed")
			last.down.Store(false)
			time.Sleep(time.Hour)
			require.Equal(t, "listed true", state(last.Loop, "x"))
			require.NoError(t, last.Health())
		})
	}
}

func TestSlowSourcesOfASharedElectionComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := storeloop.Election(open(t), "/leader", "a", 0)
		var loops []*reconcile.Loop[string]
		for _, latency := range []time.Duration{90 * time.Second, 90 * time.Second, 10 * time.Minute} {
			loops = append(loops, start(t, lead, func(ctx context.Context, keys *reconcile.Keys[string]) error {
				select {
				case <-time.After(latency):
					keys.Add("x")
				case <-ctx.Done():
				}
				return nil
			}))
		}
		time.Sleep(time.Hour)
		for _, loop := range loops {
			require.NoError(t, loop.Health())
			require.Equal(t, "listed true", state(loop, "x"))
		}
	})
}
