package managertest_test

import (
	"context"
	"errors"
	"runtime"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/store"
)

const day = 24 * time.Hour

// wakeUps returns how often the goroutines of this process have started, or resumed while the block profile was on.
func wakeUps() int64 {
	created := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(created)
	total := int64(created[0].Value.Uint64())

	n, _ := runtime.BlockProfile(nil)
	records := make([]runtime.BlockProfileRecord, n+100)
	n, _ = runtime.BlockProfile(records)
	for _, r := range records[:n] {
		total += r.Count
	}
	return total
}

// A loop that polls each minute exceeds the limit. To find it, run this test with -blockprofile, and view the contentions.
func TestAnIdleClusterDoesNothing(t *testing.T) {
	for name, cfg := range map[string]managertest.Config{
		"scheduler": {}, "simulated pods": {SimulatePods: true},
		"pods that stay pending": {Cluster: keelson.Config{Without: keelson.Controllers | keelson.Scheduler | keelson.ServiceAccounts}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg.Manifests = []string{tempFile(t, widgetCRD)}
				cp := managertest.New(t, cfg)
				cp.Apply(`{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}`)
				if name != "scheduler" { // it would try an unschedulable pod every few minutes
					cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: a}]}}`)
				}
				time.Sleep(3 * time.Hour) // the events of the start expire

				runtime.SetBlockProfileRate(1)
				defer runtime.SetBlockProfileRate(0)
				before := wakeUps()
				time.Sleep(day)
				require.Less(t, wakeUps()-before, int64(day/time.Minute))
			})
		})
	}
}

func TestAnIdleClusterRepairsItsObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := managertest.New(t, managertest.Config{})
		for _, o := range []struct {
			kind            *kind.Kind
			namespace, name string
		}{
			{kind: kind.Service.Kind(), namespace: "default", name: "kubernetes"},
			{kind: kind.ConfigMap.Kind(), namespace: "kube-system", name: "extension-apiserver-authentication"},
			{kind: kind.Namespace.Kind(), name: "kube-node-lease"},
		} {
			time.Sleep(time.Hour)
			objects := client.For(cp.Cluster.Client(), kind.Untyped(o.kind))
			old, err := objects.Get(t.Context(), o.namespace, o.name)
			require.NoError(t, err)
			require.NoError(t, objects.Delete(t.Context(), o.namespace, o.name))

			time.Sleep(2 * time.Minute)
			replacement, err := objects.Get(t.Context(), o.namespace, o.name)
			require.NoError(t, err)
			require.NotEqual(t, old.GetUID(), replacement.GetUID())
		}
	})
}

// Nothing is written before these problems begin.
func TestAnIdleClusterNoticesProblems(t *testing.T) {
	for cause, fail := range map[string]func(context.Context) error{
		"ReconcileFailing": func(context.Context) error { return errors.New("the cloud is down") },
		"ReconcileHung": func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			failsAt := time.Now().Add(day + 20*time.Minute)
			reconcile := func(ctx context.Context, _ controller.Key) (controller.Result, error) {
				if left := time.Until(failsAt); left > 0 {
					return controller.Result{RequeueAfter: left}, nil
				}
				return controller.Result{}, fail(ctx)
			}
			add := func(m *controller.Manager) error {
				c, err := controller.New(m, "cloud", controller.ReconcilerFunc(reconcile), controller.Config{})
				c.Enqueue(controller.Key{Name: "a"})
				return err
			}
			core, logs := observer.New(zap.WarnLevel)
			cfg := keelson.Config{Logger: zap.New(core)}
			cfg.Controllers = append(cfg.Controllers, add)
			managertest.New(t, managertest.Config{Cluster: cfg})

			time.Sleep(time.Until(failsAt))
			require.Empty(t, logs.FilterMessage("a problem has begun").All())
			time.Sleep(70 * time.Second)
			require.Len(t, logs.FilterMessage("a problem has begun").FilterField(zap.String("cause", cause)).All(), 1)
		})
	}
}

// A deletion is stuck only some time after the last write.
func TestAnIdleClusterKeepsDeadlines(t *testing.T) {
	beginning := func(keepAwake bool) (after time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			core, logs := observer.New(zap.WarnLevel)
			cfg := keelson.Config{Logger: zap.New(core)}
			if keepAwake {
				cfg.Store = func(c *store.Config) { c.QuotaBytes = 1 << 30 } // which the rounds must sample
			}
			cp := managertest.New(t, managertest.Config{Cluster: cfg})
			cp.Apply(`{apiVersion: v1, kind: Secret, metadata: {name: a, finalizers: [example.com/a]}}`)
			require.NoError(t, client.For(cp.Cluster.Client(), kind.Secret).Delete(t.Context(), "default", "a"))
			deleted := time.Now()

			time.Sleep(time.Hour)
			begun := logs.FilterMessage("a problem has begun").All()
			require.Len(t, begun, 1)
			after = begun[0].Time.Sub(deleted)
		})
		return after
	}
	require.InDelta(t, beginning(true).Seconds(), beginning(false).Seconds(), 10, "it must begin within a round of the usual time")
}

func get(t *testing.T, cfg *rest.Config, path string) (status func() int) {
	c, err := rest.HTTPClientFor(cfg)
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	return func() int {
		response, err := c.Get(cfg.Host + path)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		return response.StatusCode
	}
}

func TestPollingWithoutSleepLetsTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := managertest.New(t, managertest.Config{})
		status, began := get(t, cp.Test, "/api/v1/namespaces/default/secrets/a"), time.Now()
		for range 50 {
			status()
		}
		require.Equal(t, began, time.Now(), "a few repetitions are no polling")

		time.AfterFunc(time.Second, func() {
			_, _ = client.For(cp.Cluster.Client(), kind.Secret).Create(t.Context(), &corev1.Secret{Namespace: "default", Name: "a"})
		})
		for polls := 0; status() != 200; polls++ {
			require.Less(t, polls, 2000)
		}
	})
}
