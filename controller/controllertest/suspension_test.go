package controllertest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// TestSuspendedLeader pauses a leader in the middle of a reconcile. Another one leads until it resumes, and the reconcile that it had begun
// has no effect.
func TestSuspendedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Timeout(time.Hour))
		ctx, cancel := context.WithCancel(t.Context())
		failed := 0
		lead := func(c client.Client, name string) (*controller.Manager, chan error) {
			m, err := controller.NewManager(c, controller.ManagerConfig{LeaderElection: &controller.LeaderElection{Name: "signs", Identity: name}})
			require.NoError(t, err)
			maps := controller.InformerFor(m, kind.ConfigMap)
			_, err = controller.New(m, "signer", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
				if cm, ok := maps.Get(key.Namespace, key.Name); !ok || cm.Labels["sign"] != "here" {
					return controller.Result{}, nil
				}
				<-time.After(3 * time.Second) // work
				_, err := client.For(c, kind.ConfigMap).Patch(ctx, key.Namespace, key.Name, types.MergePatchType,
					[]byte(`{"metadata":{"labels":{"sign":"done"}},"data":{"by":"`+name+`"}}`))
				if err != nil {
					failed++
				}
				return controller.Result{}, err
			}), controller.Config{}, controller.For(kind.ConfigMap))
			require.NoError(t, err)
			ended := make(chan error, 1)
			go func() { ended <- m.Run(ctx) }()
			return m, ended
		}
		first, firstEnded := lead(cp.Faults.Wrap(cp.Client), "first")
		<-first.Leading()
		second, secondEnded := lead(cp.Client, "second")
		cp.Apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: page, labels: {sign: here}}}")
		<-time.After(time.Second) // the first is reconciling
		cp.Faults.Suspend(time.Minute)
		<-second.Leading()
		require.ErrorIs(t, <-firstEnded, controller.ErrLeadershipLost)
		require.Equal(t, 1, failed)
		page := controllertest.WaitFor(cp, kind.ConfigMap, "default", "page", func(cm *corev1.ConfigMap) bool { return cm.Data["by"] != "" })
		require.Equal(t, "second", page.Data["by"])
		cancel()
		require.NoError(t, <-secondEnded)
	})
}

// TestSuspendedInformer checks that a cache does not change until the process resumes, both in the server's process and remotely.
func TestSuspendedInformer(t *testing.T) {
	for name, opts := range map[string][]controllertest.Option{"in-process": nil, "remote": {controllertest.Remote(0)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t, append(opts, controllertest.Timeout(72*time.Hour))...)
				maps := controller.InformerFor(cp.Manager, kind.ConfigMap)
				cp.Start()
				cp.Idle()
				knownMeanwhile := make(chan bool, 1)
				go func() {
					<-time.After(time.Hour)
					cp.Apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: news}}")
					<-time.After(time.Hour)
					_, known := maps.Get("default", "news")
					knownMeanwhile <- known
				}()
				began := time.Now()
				cp.Faults.Suspend(8 * time.Hour)
				require.Equal(t, 8*time.Hour, time.Since(began))
				require.False(t, <-knownMeanwhile)
				cp.Idle()
				_, known := maps.Get("default", "news")
				require.True(t, known)
			})
		})
	}
}
