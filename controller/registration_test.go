package controller

import (
	"context"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/reconcile"
)

func succeed(context.Context, Key) (Result, error) { return Result{}, nil }

func TestFailedNewRegistersNothing(t *testing.T) {
	m := newTestManager(t, newFake())
	r := ReconcilerFunc(succeed)
	for want, sources := range map[string][]Source{
		"a source is empty":  {For(kind.Pod), {}},
		"needs an informer":  {For(kind.Pod), Watches(kind.Secret, nil)},
		"needs a For source": {Owns(kind.Pod, kind.Job)},
	} {
		_, err := New(m, "rows", r, Config{Resync: time.Hour}, sources...)
		require.ErrorContains(t, err, want)
	}
	_, err := New(m, "rows", r, Config{})
	require.NoError(t, err)
	_, err = New(m, "rows", r, Config{}, For(kind.Pod))
	require.ErrorContains(t, err, "one of this name")
	require.Empty(t, m.known())
	require.Equal(t, 1, m.leader.size())
}

func TestManagerWithoutClientOrLoggerPrintsPanics(t *testing.T) {
	var printed strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&printed)
	synctest.Test(t, func(t *testing.T) {
		m := newTestManager(t, nil)
		broken := ReconcilerFunc(func(context.Context, Key) (Result, error) { panic("oops") })
		c, err := New(m, "rows", broken, Config{BaseDelay: time.Minute})
		require.NoError(t, err)
		runs(t, m)
		c.Enqueue(Key{Name: "a"})
		require.NoError(t, m.Idle(t.Context()))
		require.EqualValues(t, 1, m.Panics())
		require.Contains(t, printed.String(), "rows: reconcile of a panicked: oops")
	})
}

func TestManagerWithoutClientRejectsWhatNeedsOne(t *testing.T) {
	_, err := NewManager(nil, ManagerConfig{LeaderElection: &LeaderElection{Name: "a"}})
	require.ErrorIs(t, err, errNoClient)

	m := newTestManager(t, nil)
	_, err = New(m, "pods", ReconcilerFunc(succeed), Config{}, For(kind.Pod))
	require.ErrorIs(t, err, errNoClient)
	_, err = client.For(m.Client(), kind.Pod).List(t.Context())
	require.ErrorIs(t, err, errNoClient)
	InformerFor(m, kind.Pod)
	require.ErrorContains(t, m.Run(t.Context()), "informer of Pod: the manager has no client")

	m = newTestManager(t, nil)
	m.Recorder("rows")
	require.ErrorContains(t, m.Run(t.Context()), "recorder of rows: the manager has no client")
}

func TestControllersShareARegistryWithLoops(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	synctest.Test(t, func(t *testing.T) {
		m, err := NewManager(nil, ManagerConfig{Metrics: registry})
		require.NoError(t, err)
		loop, err := reconcile.New("rows", func(context.Context, reconcile.Request[int]) (reconcile.Result, error) {
			return reconcile.Result{}, nil
		}, reconcile.Config{Metrics: registry})
		require.NoError(t, err)
		m.Add(loop)
		runs(t, m)
		require.NoError(t, m.Idle(t.Context()))
		for range 2 {
			_, err = New(m, "rows", ReconcilerFunc(succeed), Config{})
			require.ErrorContains(t, err, "register its metrics")
		}
		_, err = New(m, "late", ReconcilerFunc(succeed), Config{})
		require.NoError(t, err)
		require.Equal(t, 2, testutil.CollectAndCount(registry, "workqueue_depth"))
	})
	require.Zero(t, testutil.CollectAndCount(registry))
}

func TestControllerKeepsResyncsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		_, err := client.For(f, kind.ConfigMap).Create(t.Context(), configMap("default", "a", ""))
		require.NoError(t, err)
		m := newTestManager(t, f)
		var order []string
		c, err := New(m, "rows", ReconcilerFunc(func(ctx context.Context, key Key) (Result, error) {
			order = append(order, key.Name+": "+Trigger(ctx).String())
			if key.Name == "slow" {
				time.Sleep(time.Hour)
			}
			return Result{}, nil
		}), Config{Resync: time.Minute}, For(kind.ConfigMap))
		require.NoError(t, err)
		runs(t, m)
		require.NoError(t, m.Idle(t.Context()))
		c.Enqueue(Key{Name: "slow"})
		c.EnqueueAfter(Key{Name: "b"}, 2*time.Minute)
		require.NoError(t, m.Idle(t.Context()))
		require.Equal(t, []string{"a: ConfigMap default/a added", "slow: enqueued", "a: resynced", "b: enqueued"}, order)
	})
}
