package storeloop_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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

func TestLeaderThatCannotListResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t)
		a, b := startCandidate(t, s, "a", true), startCandidate(t, s, "b", false)
		time.Sleep(9 * time.Second)
		require.Zero(t, b.terms.Load(), "a short failure keeps the term")
		time.Sleep(10 * time.Second)
		require.Equal(t, "listed true", state(b.Loop, "x"))
		require.ErrorIs(t, a.Health(), errDown)

		b.down.Store(true)
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, a.terms.Load(), "a source that fails after it was complete keeps the term")
		require.NoError(t, a.Health(), "a standby is healthy")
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
			time.Sleep(20 * time.Second)
			for range 500 {
				time.Sleep(7 * time.Second)
				synctest.Wait()
				require.ErrorIs(t, last.Health(), errDown)
			}
			require.InDelta(t, 50, last.terms.Load(), 10, "the back-off grows to a minute")
			last.down.Store(false)
			time.Sleep(90 * time.Second)
			require.Equal(t, "listed true", state(last.Loop, "x"))
			require.NoError(t, last.Health())
		})
	}
}

func TestSlowSourceKeepsItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, calls := open(t), 0
		a := start(t, storeloop.Election(s, "/leader", "a", 0), func(_ context.Context, keys *reconcile.Keys[string]) error {
			time.Sleep(10 * time.Minute)
			if calls++; calls == 1 {
				return errDown
			}
			keys.Add("x")
			return nil
		})
		synctest.Wait()
		b := startCandidate(t, s, "b", false)
		time.Sleep(time.Hour)
		require.Equal(t, "listed true", state(a, "x"))
		require.Zero(t, b.terms.Load())
	})
}
