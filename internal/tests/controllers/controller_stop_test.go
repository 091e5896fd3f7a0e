package controllers_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// runUntilStopped runs a definition as the leader. stop cancels its context, and returns the result of Run.
func runUntilStopped(t *testing.T, c client.Client, d controller.Definition[*counter]) (stop func() error, _ *observer.ObservedLogs) {
	core, logs := observer.New(zap.WarnLevel)
	election := &controller.LeaderElection{Name: "counters", Namespace: "default"}
	m, err := controller.NewManager(c, controller.ManagerConfig{Logger: zap.New(core), LeaderElection: election})
	require.NoError(t, err)
	require.NoError(t, d.Register(m))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	return func() error { cancel(); return <-done }, logs
}

// countSlowly takes half a minute, whatever happens to its context.
func countSlowly(_ context.Context, _ client.Client, c *counter) (controller.Result, error) {
	time.Sleep(30 * time.Second)
	c.Status.Count++
	return controller.Result{}, nil
}

func TestDefineWritesTheStatusAtAStop(t *testing.T) {
	for name, tc := range map[string]struct {
		reconcile  func(context.Context, client.Client, *counter) (controller.Result, error)
		writeDelay time.Duration
	}{
		"during the function": {reconcile: countSlowly},
		"during the write":    {reconcile: countCalls, writeDelay: 12 * time.Second},
		"with the context's error": {reconcile: func(ctx context.Context, _ client.Client, c *counter) (controller.Result, error) {
			c.Status.Count++
			<-ctx.Done()
			return controller.Result{}, ctx.Err()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
				cp.Faults.Inject(controllertest.Fault{Subresource: "status", Delay: tc.writeDelay + time.Millisecond})
				cp.Apply(oneCounter)
				stop, logs := runUntilStopped(t, cp.Faults.Wrap(cp.Client), controller.Define(counters, tc.reconcile))
				time.Sleep(10 * time.Second)
				require.NoError(t, stop())
				require.Equal(t, 1, counterAfterAMinute(cp).Status.Count)
				require.Empty(t, logs.All())
			})
		})
	}
}

func TestDefineLogsAStatusThatAStopLoses(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		cp.Faults.Inject(controllertest.Fault{Subresource: "status", Delay: 24 * time.Hour})
		cp.Apply(oneCounter)
		stop, logs := runUntilStopped(t, cp.Faults.Wrap(cp.Client), controller.Define(counters, countSlowly))
		time.Sleep(10 * time.Second)
		require.NoError(t, stop())
		require.Zero(t, counterAfterAMinute(cp).Status.Count)
		require.Equal(t, 1, logs.FilterMessageSnippet("its status was not written").Len())
	})
}

func TestDefineRemovesTheFinalizerAtAStop(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		d := controller.Define(counters, countCalls)
		d.Finalizer = "example.com/storage"
		d.Cleanup = func(ctx context.Context, c client.Client, obj *counter) error {
			_, err := countSlowly(ctx, c, obj)
			return err
		}
		cp.Apply(oneCounter)
		stop, _ := runUntilStopped(t, cp.Client, d)
		time.Sleep(time.Minute)
		controllertest.Delete(cp, counters, "default", "a")
		time.Sleep(10 * time.Second)
		require.NoError(t, stop())
		_, err := client.For(cp.Client, counters).Get(t.Context(), "default", "a")
		require.True(t, apierrors.IsNotFound(err), "got %v", err)
	})
}

// unfenced is the client of a server that does not know fences, such as kube-apiserver.
type unfenced struct{ client.Client }

func (u unfenced) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	return u.Client.Do(client.WithFence(ctx, client.Fence{}), req)
}

func TestDefineWritesNothingWithoutTheLease(t *testing.T) {
	for name, stopsFirst := range map[string]bool{"while it runs": false, "while it stops": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t, controllertest.Kinds(counters.Kind()))
				cp.Apply(oneCounter)
				stop, _ := runUntilStopped(t, unfenced{cp.Client}, controller.Define(counters, countSlowly))
				time.AfterFunc(20*time.Second, func() {
					controllertest.Mutate(cp, kind.Lease, "default", "counters", func(l *coordinationv1.Lease) {
						l.Spec.HolderIdentity = new("successor")
					})
				})
				time.Sleep(10 * time.Second)
				if !stopsFirst {
					time.Sleep(time.Minute)
				}
				require.Equal(t, !stopsFirst, errors.Is(stop(), controller.ErrLeadershipLost))
				require.Zero(t, counterAfterAMinute(cp).Status.Count)
			})
		})
	}
}
