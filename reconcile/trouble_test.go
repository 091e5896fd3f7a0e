package reconcile_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/reconcile"
)

func TestFailingKeysAreListedAndPrintedOnce(t *testing.T) {
	printed := standardLog(t)
	synctest.Test(t, func(t *testing.T) {
		var repaired atomic.Bool
		began := time.Now()
		r := start(t, func(_ context.Context, req request) (result, error) {
			if repaired.Load() || (req.Key == "brief" && time.Since(began) > 5*time.Second) {
				return result{}, nil
			}
			return result{}, errDown
		}, reconcile.Config{}, fixed("brief", "a", "b"))
		r.after(9 * time.Second)
		require.Empty(t, r.Troubles())
		r.after(24 * time.Hour)
		failures := r.Status("a").Failures
		want := []reconcile.Trouble[string]{
			{Key: "a", Since: began, Failures: failures, Err: errDown},
			{Key: "b", Since: began, Failures: failures, Err: errDown},
		}
		require.ElementsMatch(t, want, r.Troubles())
		require.NoError(t, r.Health())

		repaired.Store(true)
		r.after(5 * time.Minute)
		require.Empty(t, r.Troubles())
		repaired.Store(false)
		r.Enqueue("a")
		r.after(time.Hour)
	})
	lines := strings.Split(strings.TrimSpace(printed.String()), "\n")
	require.Len(t, lines, 2)
	require.Regexp(t, `keelson: test: the reconcile of [ab] is failing \(keys that began to fail: 2\): the database is down$`, lines[0])
	require.Contains(t, lines[1], "the reconcile of a is failing: the database is down")
}

func TestStreamOfFailingKeysIsPrintedOnceAMinute(t *testing.T) {
	printed := standardLog(t)
	synctest.Test(t, func(t *testing.T) {
		r := start(t, func(context.Context, request) (result, error) { return result{}, reconcile.Terminal(errDown) }, reconcile.Config{})
		for n := range 600 {
			r.Enqueue(fmt.Sprint(n))
			r.after(time.Second)
		}
		require.Len(t, r.Troubles(), 600)
	})
	require.Equal(t, 10, strings.Count(printed.String(), "\n"))
}

func TestRepeatedPanicIsPrintedOnce(t *testing.T) {
	printed := standardLog(t)
	synctest.Test(t, func(t *testing.T) {
		start(t, func(context.Context, request) (result, error) { panic("poison") }, reconcile.Config{}, fixed("a")).after(time.Hour)
	})
	require.Equal(t, 1, strings.Count(printed.String(), "runtime/debug.Stack"))
}

func TestHungReconcileIsListedAndPrintedOnce(t *testing.T) {
	for timeout, limit := range map[time.Duration]time.Duration{0: 45 * time.Second, time.Hour: time.Hour + 5*time.Second} {
		printed := standardLog(t)
		synctest.Test(t, func(t *testing.T) {
			began, release := time.Now(), make(chan struct{})
			defer close(release)
			r := start(t, func(context.Context, request) (result, error) {
				<-release
				return result{}, nil
			}, reconcile.Config{Timeout: timeout}, fixed("a"))
			r.after(limit - time.Second)
			require.Empty(t, r.Troubles())
			r.after(time.Second)
			require.Equal(t, []reconcile.Trouble[string]{{Key: "a", Since: began, Running: began, Hung: true}}, r.Troubles())
			r.after(24 * time.Hour)
			require.NoError(t, r.Health())
		})
		require.Equal(t, 1, strings.Count(printed.String(), "\n"))
		require.Contains(t, printed.String(), "keelson: test: the reconcile of a has been running for")
	}
}

func TestFormerLeaderHasNoTroubles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term, lose := context.WithCancel(t.Context())
		lead := func(ctx context.Context) (context.Context, func(), error) {
			if term.Err() != nil {
				<-ctx.Done()
			}
			return term, nil, ctx.Err()
		}
		fail := func(context.Context, request) (result, error) { return result{}, errDown }
		r := start(t, fail, reconcile.Config{Lead: lead}, fixed("a"))
		r.after(time.Minute)
		require.Len(t, r.Troubles(), 1)
		lose()
		r.after(0)
		require.Empty(t, r.Troubles())
	})
}

func TestFailingSourceIsPrintedOnce(t *testing.T) {
	var terms atomic.Int32
	lead := func(resign func()) reconcile.LeadFunc {
		return func(ctx context.Context) (context.Context, func(), error) {
			terms.Add(1)
			return ctx, resign, nil
		}
	}
	for _, c := range []struct {
		name          string
		lead          reconcile.LeadFunc
		once, resigns bool // once: the source has been complete
	}{
		{name: "from the start"},
		{name: "later", once: true},
		{name: "resigning", lead: lead(func() {}), resigns: true},
		{name: "unable to resign", lead: lead(nil)},
	} {
		printed := standardLog(t)
		terms.Store(0)
		synctest.Test(t, func(t *testing.T) {
			db := newTable(0)
			db.down = !c.once
			r := start(t, succeed, reconcile.Config{Lead: c.lead}, reconcile.Poll(time.Second, db.list))
			db.do(func() { db.down = true })
			r.after(time.Hour)
		})
		require.Equal(t, 1, strings.Count(printed.String(), "\n"), c.name)
		require.Contains(t, printed.String(), "loop test: source 1: the database is down", c.name)
		require.Equal(t, c.resigns, terms.Load() > 1, c.name)
	}
}

func TestDelayWithAnErrorIsIgnoredAndLoggedOnce(t *testing.T) {
	printed := standardLog(t)
	core, logs := observer.New(zap.WarnLevel)
	for _, logger := range []*zap.Logger{nil, zap.New(core)} {
		synctest.Test(t, func(t *testing.T) {
			limited := func(context.Context, request) (result, error) { return result{RequeueAfter: time.Minute}, errDown }
			r := start(t, limited, reconcile.Config{Logger: logger}, fixed("a", "b"))
			require.Len(t, r.after(41*time.Second), 28)
		})
	}
	require.Equal(t, 1, strings.Count(printed.String(), "RequeueAfter"))
	require.Equal(t, 1, logs.FilterMessageSnippet("RequeueAfter").Len())
}
