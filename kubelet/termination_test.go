package kubelet_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func ignoreTerm(runtimetest.Process) runtimetest.Behavior {
	return runtimetest.Behavior{IgnoreTerm: true}
}

func TestOnlyReadinessIsProbedWhileAPodTerminates(t *testing.T) {
	const probed = `{name: probed, image: app, command: [serve], env: [{name: A, value: ready}],
  readinessProbe: {exec: {command: ["$(A)"]}, periodSeconds: 2, failureThreshold: 1}, livenessProbe: {exec: {command: [live]}, periodSeconds: 1, failureThreshold: 1}`
	for name, spec := range map[string]string{"container": "containers: [" + probed + "}]", "sidecar": "initContainers: [" + probed + ", restartPolicy: Always}]\n" + serving} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var draining atomic.Bool
				n := newNode(t, runtimetest.New(runtimetest.Config{Behave: ignoreTerm, Exec: func(_ context.Context, p runtimetest.Process) ([]byte, []byte, error) {
					if draining.Load() || (p.Command[0] != "ready" && p.Command[0] != "live") {
						return nil, nil, errors.New("exit 1")
					}
					return nil, nil, nil
				}}))
				n.run(podOf("web", spec))
				n.wait("web", ready)
				controllertest.Delete(n.cp, kind.Pod, "default", "web")
				time.Sleep(5 * time.Second)
				require.True(t, ready(controllertest.Get(n.cp, kind.Pod, "default", "web")))
				draining.Store(true)
				time.Sleep(5 * time.Second)
				require.False(t, ready(controllertest.Get(n.cp, kind.Pod, "default", "web")))
				require.NotEmpty(t, n.processes("web")["probed"])
				require.NotContains(t, said(n), "Liveness")
			})
		})
	}
}

func TestPreStopHooksRunOnceAndLeaveTimeForSIGTERM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var ran []string
		n := newNode(t, runtimetest.New(runtimetest.Config{Behave: ignoreTerm, Exec: func(ctx context.Context, p runtimetest.Process) ([]byte, []byte, error) {
			mu.Lock()
			ran = append(ran, p.Container)
			mu.Unlock()
			<-ctx.Done()
			return nil, nil, ctx.Err()
		}}))
		n.run(podOf("web", `
initContainers: [{name: side, image: app, command: [serve], restartPolicy: Always, lifecycle: {preStop: {exec: {command: [hang]}}}}]
containers: [{name: main, image: app, command: [serve], lifecycle: {preStop: {exec: {command: [hang]}}}}]`))
		n.wait("web", ready)
		controllertest.Delete(n.cp, kind.Pod, "default", "web")
		time.Sleep(time.Second)
		require.NoError(t, client.For(n.cp.Client, kind.Pod).Delete(t.Context(), "default", "web", client.GracePeriod(10)))
		time.Sleep(11 * time.Second)
		require.Len(t, n.processes("web"), 2, "SIGKILL follows 2 s after the grace period")
		time.Sleep(4 * time.Second)
		require.Empty(t, n.processes("web"))
		mu.Lock()
		defer mu.Unlock()
		require.ElementsMatch(t, []string{"main", "side"}, ran)
	})
}

func TestPostStartHookHasNoTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{Exec: func(ctx context.Context, _ runtimetest.Process) ([]byte, []byte, error) {
			select {
			case <-time.After(time.Hour):
			case <-ctx.Done():
			}
			return nil, nil, ctx.Err()
		}}))
		const spec = `containers: [{name: main, image: app, command: [serve], lifecycle: {postStart: {exec: {command: [migrate]}}}}]`
		n.run(podOf("web", spec))
		n.run(podOf("deleted", spec))
		time.Sleep(time.Minute)
		controllertest.Delete(n.cp, kind.Pod, "default", "deleted")
		time.Sleep(time.Second)
		require.Empty(t, n.processes("deleted"), "a deletion does not wait for the hook")
		time.Sleep(time.Hour)
		require.Zero(t, n.wait("web", ready).Status.ContainerStatuses[0].RestartCount)
	})
}

func TestDeletionLetsAContainerStartFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Bool
		n := newNode(t, runtimetest.New(runtimetest.Config{
			Behave: func(runtimetest.Process) runtimetest.Behavior {
				started.Store(true)
				return runtimetest.Behavior{TermCode: 1}
			},
			Fault: func(c runtimetest.Call) runtimetest.Fault {
				return runtimetest.Fault{Delay: map[string]time.Duration{"StartContainer": 2 * time.Second}[c.Method]}
			},
		}))
		n.run(podOf("job", "restartPolicy: Never\n"+serving))
		controllertest.Mutate(n.cp, kind.Pod, "default", "job", func(p *corev1.Pod) { p.Finalizers = []string{"example.com/keep"} })
		time.Sleep(time.Second)
		controllertest.Delete(n.cp, kind.Pod, "default", "job")
		state := n.wait("job", failed).Status.ContainerStatuses[0].State.Terminated
		require.True(t, started.Load())
		require.EqualValues(t, 1, state.ExitCode)
		require.False(t, state.StartedAt.IsZero())
	})
}

func TestHTTPResponsesOfProbesAndHooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memnet.Listen("pod")
		server := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/hook" {
				http.Error(w, "no", http.StatusInternalServerError)
				return
			}
			http.Redirect(w, r, "http://127.0.0.2/", http.StatusFound)
		})}
		go func() { _ = server.Serve(l) }()
		defer func() { require.NoError(t, server.Close()) }()
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.restartWith(kubelet.Config{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.Dial(ctx) }})
		n.run(podOf("web", `containers: [{name: main, image: app, command: [serve], lifecycle: {postStart: {httpGet: {path: /hook, port: 80}}},
  livenessProbe: {httpGet: {port: 80}, failureThreshold: 1}}]`))
		time.Sleep(time.Minute)
		require.Zero(t, n.wait("web", ready).Status.ContainerStatuses[0].RestartCount)
		require.Contains(t, said(n), `Liveness probe warning: Probe terminated redirects, Response body: <a href="http://127.0.0.2/">Found</a>.`)
	})
}

func TestPodsForAnotherNodeAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.restartWith(kubelet.Config{Labels: map[string]string{"kubernetes.io/os": "linux"}})
		synctest.Wait()
		n.run(podOf("os", "os: {name: windows}\n"+serving))
		require.Equal(t, "PodOSNotSupported", n.wait("os", failed).Status.Reason)
		n.run(podOf("early", "nodeSelector: {disk: ssd}\n"+serving))
		require.Equal(t, "NodeAffinity", n.wait("early", failed).Status.Reason)
		controllertest.Mutate(n.cp, kind.Node, "", "n1", func(node *corev1.Node) { node.Labels["disk"] = "ssd" })
		n.run(podOf("web", "os: {name: linux}\nnodeSelector: {disk: ssd}\n"+serving))
		n.wait("web", ready)
		controllertest.Mutate(n.cp, kind.Node, "", "n1", func(node *corev1.Node) { delete(node.Labels, "disk") })
		n.restartWith(kubelet.Config{})
		time.Sleep(time.Minute)
		require.Len(t, n.processes("web"), 1, "a pod that runs is not checked again")
	})
}

func TestANewImageEndsTheBackOffAndReachesAllConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{MissingImages: []string{"app"}}))
		n.run(podOf("web", serving))
		time.Sleep(11 * time.Minute)
		controllertest.Mutate(n.cp, kind.Pod, "default", "web", func(p *corev1.Pod) { p.Spec.Containers[0].Image = "other" })
		began := time.Now()
		p := n.wait("web", ready)
		require.Less(t, time.Since(began), time.Second)
		require.True(t, condition(p, corev1.PodScheduled))
		for _, c := range p.Status.Conditions {
			require.EqualValues(t, 2, c.ObservedGeneration, c.Type)
		}
	})
}

func TestLeaseWithoutAnOwnerGetsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		owned := func(l *coordinationv1.Lease) bool { return len(l.OwnerReferences) == 1 }
		controllertest.WaitFor(n.cp, kind.Lease, "kube-node-lease", "n1", owned)
		controllertest.Mutate(n.cp, kind.Lease, "kube-node-lease", "n1", func(l *coordinationv1.Lease) { l.OwnerReferences = nil })
		lease := controllertest.WaitFor(n.cp, kind.Lease, "kube-node-lease", "n1", owned)
		require.Equal(t, controllertest.Get(n.cp, kind.Node, "", "n1").UID, lease.OwnerReferences[0].UID)
	})
}

func TestResourceSlicesOfADriverThatLeftAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		for _, s := range [][3]string{{"gpu", "gpu.example.com", "n1"}, {"elsewhere", "gpu.example.com", "n2"}, {"manual", "nic.example.com", "n1"}} {
			n.cp.Apply("apiVersion: resource.k8s.io/v1\nkind: ResourceSlice\nmetadata: {name: " + s[0] + "}\nspec: {driver: " + s[1] + ", nodeName: " + s[2] +
				", pool: {name: p, generation: 1, resourceSliceCount: 1}}")
		}
		root, err := os.OpenRoot(t.TempDir())
		require.NoError(t, err)
		defer func() { require.NoError(t, root.Close()) }()
		run := func(d time.Duration, drivers ...string) int {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			n.k.PruneResourceSlices(ctx, root, func() []string { return drivers })
			return len(controllertest.List(n.cp, kind.ResourceSlice, ""))
		}
		require.Equal(t, 3, run(time.Hour, "gpu.example.com"))
		require.Equal(t, 3, run(25*time.Second), "the driver may be restarting too")
		require.Equal(t, 2, run(45*time.Second))
		controllertest.WaitGone(n.cp, kind.ResourceSlice, "", "gpu")
	})
}
