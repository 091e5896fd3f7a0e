package reconcile_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
)

func TestPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows, calls := map[string]int{"same": 1, "edited": 1, "deleted": 1, "shared": 1}, 0
		poll := reconcile.Poll(time.Second, func(context.Context) (map[string]int, error) {
			switch calls++; calls {
			case 2:
				return nil, errDown
			case 3:
				rows["edited"], rows["new"] = 2, 0
				delete(rows, "deleted")
				delete(rows, "shared")
			}
			return rows, nil
		})
		r := start(t, succeed, reconcile.Config{Resync: time.Minute}, poll, fixed("shared"))
		require.Len(t, r.after(0), 4)
		require.Empty(t, r.after(time.Second))
		require.EqualError(t, r.Health(), "loop test: source 1: the database is down")
		want := []string{"2s edited changed true", "2s new changed true", "2s deleted removed false", "2s shared removed true"}
		require.ElementsMatch(t, want, r.after(5*time.Second))
		require.NoError(t, r.Health())
		want = []string{"1m0s same resynced true", "1m2s edited resynced true", "1m2s new resynced true", "1m2s shared resynced true"}
		require.ElementsMatch(t, want, r.after(time.Minute))
	})
}

func TestOnlyACompleteListingRemovesKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		r := start(t, succeed, reconcile.Config{}, func(_ context.Context, keys *keySet) error {
			switch calls++; calls {
			case 1:
				keys.Add("a")
				keys.Add("b")
				keys.Complete()
			case 3:
				keys.Add("a")
				return nil
			}
			return errDown
		})
		require.Equal(t, []string{"0s a listed true", "0s b listed true"}, r.after(200*time.Millisecond))
		require.True(t, r.Status("b").Exists)
		require.ElementsMatch(t, []string{"300ms a listed true", "300ms b removed false"}, r.after(time.Hour))
	})
}

func TestWorkersWaitForEverySource(t *testing.T) {
	printed := standardLog(t)
	synctest.Test(t, func(t *testing.T) {
		r := start(t, succeed, reconcile.Config{}, fixed(), func(ctx context.Context, keys *keySet) error {
			time.Sleep(time.Hour)
			return fixed("a")(ctx, keys)
		})
		r.Enqueue("a")
		r.Enqueue("orphan")
		require.ErrorContains(t, r.WaitSynced(briefly(t)), "source 2: waiting for it to list its keys")
		require.Equal(t, []string{"1h0m0s a listed true", "1h0m0s orphan enqueued false"}, r.after(time.Hour))
	})
	require.Contains(t, printed.String(), "source 2: waiting for it to list its keys and call Complete")
}

func TestTerminalErrorsStopTheLoop(t *testing.T) {
	noTerm := func(context.Context) (context.Context, func(), error) { return nil, nil, nil }
	for want, c := range map[string]struct {
		source reconcile.Source[string]
		lead   reconcile.LeadFunc
	}{
		"source 2: the interval of Poll is 0s":   {source: reconcile.Poll[string, int](0, nil)},
		"source 2: the function of Poll is nil":  {source: reconcile.Poll[string, int](time.Second, nil)},
		"election: Config.Lead returned neither": {source: fixed(), lead: noTerm},
	} {
		loop, err := reconcile.New("test", succeed, reconcile.Config{Lead: c.lead}, fixed("a"), c.source)
		require.NoError(t, err)
		require.ErrorContains(t, loop.Run(t.Context()), want)
		require.Zero(t, loop.Status("a").Began)
		require.ErrorContains(t, loop.Idle(t.Context()), "has stopped")
		require.ErrorContains(t, loop.Health(), "has stopped")
		require.ErrorContains(t, loop.Run(t.Context()), "already called")
	}
}

func TestHealthReportsAHangingPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		r := start(t, succeed, reconcile.Config{}, reconcile.Poll(time.Second, func(context.Context) (map[string]int, error) {
			if calls++; calls == 2 {
				time.Sleep(3 * time.Minute)
			}
			return nil, nil
		}))
		r.after(2 * time.Minute)
		require.ErrorContains(t, r.Health(), "source 1: listing its keys has taken more than 1m0s")
		r.after(2 * time.Minute)
		require.NoError(t, r.Health())
	})
}
