package kubelet_test

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func runtimeDown(runtimetest.Call) runtimetest.Fault {
	return runtimetest.Fault{Err: status.Error(codes.Unavailable, "connection refused")}
}

func (n *node) waitNode(cond func(*corev1.Node) bool) *corev1.Node {
	return controllertest.WaitFor(n.cp, kind.Node, "", "n1", cond)
}

func TestPodsAreLeftAloneWhileTheRuntimeIsAway(t *testing.T) {
	for name, fault := range map[string]func(runtimetest.Call) runtimetest.Fault{
		"stopped": runtimeDown,
		"frozen":  func(runtimetest.Call) runtimetest.Fault { return runtimetest.Fault{Hang: true} },
		"failing": func(runtimetest.Call) runtimetest.Fault { return runtimetest.Fault{Err: errors.New("shim is gone")} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, runtimetest.New(runtimetest.Config{}))
				n.run(podOf("web", `
containers:
- name: main
  image: app
  command: [serve]
  livenessProbe: {exec: {command: ["true"]}, periodSeconds: 5}
  readinessProbe: {exec: {command: ["true"]}, periodSeconds: 5}`))
				before := n.wait("web", ready)
				n.rt.SetFault(fault)
				n.rt.Restart(false)
				time.Sleep(2 * time.Minute)
				n.waitNode(func(node *corev1.Node) bool { return !controller.NodeReady(node) })
				n.rt.SetFault(nil)
				time.Sleep(2 * time.Minute)
				n.waitNode(controller.NodeReady)
				require.Equal(t, before.ResourceVersion, n.wait("web", ready).ResourceVersion)
				require.Contains(t, said(n), "Liveness probe errored")
			})
		})
	}
}

func TestExecProbeThatTimesOutFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("web", `containers: [{name: main, image: app, command: [serve], livenessProbe: {exec: {command: [sleep, "5"]}, failureThreshold: 1}}]`))
		n.wait("web", func(p *corev1.Pod) bool { return ready(p) && p.Status.ContainerStatuses[0].RestartCount == 1 })
	})
}

func TestPostStartHookWaitsForTheRuntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hooks atomic.Int32
		n := newNode(t, runtimetest.New(runtimetest.Config{Exec: func(context.Context, runtimetest.Process) ([]byte, []byte, error) {
			if hooks.Add(1) < 4 {
				return nil, nil, status.Error(codes.Unavailable, "connection refused")
			}
			return nil, nil, nil
		}}))
		n.run(podOf("web", `containers: [{name: main, image: app, command: [serve], lifecycle: {postStart: {exec: {command: [setup]}}}}]`))
		require.Zero(t, n.wait("web", ready).Status.ContainerStatuses[0].RestartCount)
		require.EqualValues(t, 4, hooks.Load())
	})
}

func TestRuntimeIsDownAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{Fault: runtimeDown}))
		n.run(podOf("web", serving))
		time.Sleep(time.Hour)
		conditions := controllertest.Get(n.cp, kind.Node, "", "n1").Status.Conditions
		c := conditions[slices.IndexFunc(conditions, func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady })]
		require.Equal(t, corev1.ConditionFalse, c.Status)
		require.Contains(t, c.Message, "connection refused")
		n.rt.SetFault(nil)
		time.Sleep(30 * time.Second)
		require.Contains(t, n.wait("web", ready).Status.ContainerStatuses[0].ContainerID, "fake://")
		n.waitNode(controller.NodeReady)
	})
}

// The runtime has two addresses, so each reboot leaves the pods without any unless their dead sandboxes are stopped.
func TestDeadSandboxesAreStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{Addresses: netip.MustParsePrefix("10.1.0.0/30")}))
		n.run(podOf("web", serving))
		n.run(podOf("once", "restartPolicy: Never\n"+serving))
		n.wait("web", ready)
		n.wait("once", ready)
		for i := range int32(3) {
			n.stop()
			n.rt.Reboot()
			n.start()
			n.wait("web", func(p *corev1.Pod) bool { return ready(p) && p.Status.ContainerStatuses[0].RestartCount == i+1 })
		}
		n.run(podOf("next", serving))
		n.wait("next", ready)
	})
}

func TestDeletedNodeStaysDeletedUntilARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		node := n.waitNode(controller.NodeReady)
		lease := controllertest.WaitFor(n.cp, kind.Lease, "kube-node-lease", "n1", func(*coordinationv1.Lease) bool { return true })
		require.Equal(t, node.UID, lease.OwnerReferences[0].UID)
		time.Sleep(time.Hour)
		controllertest.Delete(n.cp, kind.Node, "", "n1")
		require.NoError(t, client.IgnoreNotFound(client.For(n.cp.Client, kind.Lease).Delete(t.Context(), "kube-node-lease", "n1")))
		time.Sleep(time.Hour)
		require.Empty(t, controllertest.List(n.cp, kind.Node, ""))
		require.Empty(t, controllertest.List(n.cp, kind.Lease, "kube-node-lease"))
		n.stop()
		n.start()
		n.waitNode(controller.NodeReady)
	})
}

// After a restore the Node is missing, and the API server has no history from before it.
func TestNodeMissingAfterARestoreIsRegisteredAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		old := n.waitNode(controller.NodeReady)
		controllertest.Mutate(n.cp, kind.Node, "", "n1", func(node *corev1.Node) { node.Spec.Unschedulable = true })
		time.Sleep(time.Minute)
		n.cp.Faults.Inject(controllertest.Fault{Verb: client.Watch, Kind: kind.Node.Kind(), Err: apierrors.NewResourceExpired("too old resource version")})
		controllertest.Delete(n.cp, kind.Node, "", "n1")
		require.True(t, n.waitNode(func(node *corev1.Node) bool { return node.UID != old.UID }).Spec.Unschedulable)
	})
}

// forgetful acknowledges the status updates of pods without keeping them, as a cluster does that is restored right afterwards.
type forgetful struct {
	client.Client
	forgets atomic.Bool
}

func (f *forgetful) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if f.forgets.Load() && updatesPodStatus(req) {
		return &client.Response{Object: req.Object}, nil
	}
	return f.Client.Do(ctx, req)
}

func updatesPodStatus(req *client.Request) bool {
	return req.Verb == client.Update && req.Subresource == "status" && req.Kind.Is(kind.Pod.Kind())
}

func TestPodStatusThatARestoreUndoesIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.stop()
		api := &forgetful{Client: n.api}
		api.forgets.Store(true)
		n.api = api
		n.start()
		n.run(podOf("web", serving))
		time.Sleep(2 * time.Minute)
		require.Len(t, n.processes("web"), 1)
		require.False(t, ready(controllertest.Get(n.cp, kind.Pod, "default", "web")))
		api.forgets.Store(false)
		time.Sleep(time.Minute)
		require.True(t, ready(controllertest.Get(n.cp, kind.Pod, "default", "web")))
	})
}

func TestNodeWritesThatAreRejectedAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.waitNode(controller.NodeReady)
		dead := apierrors.NewInternalError(errors.New("failed calling webhook"))
		restartWithOldPort := func() {
			n.stop()
			controllertest.MutateStatus(n.cp, kind.Node, "", "n1", func(node *corev1.Node) { node.Status.DaemonEndpoints.KubeletEndpoint.Port = 1 })
			n.start()
			time.Sleep(time.Minute)
		}
		current := func(node *corev1.Node) bool { return node.Status.DaemonEndpoints.KubeletEndpoint.Port == 0 }

		create := n.cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: kind.Node.Kind(), Err: dead})
		restartWithOldPort()
		require.True(t, current(controllertest.Get(n.cp, kind.Node, "", "n1")), "an existing Node is not created again")

		update := n.cp.Faults.Inject(controllertest.Fault{Kind: kind.Node.Kind(), Subresource: "status", Err: dead})
		restartWithOldPort()
		require.False(t, current(controllertest.Get(n.cp, kind.Node, "", "n1")))
		update.Stop()
		n.waitNode(current)

		n.stop()
		controllertest.Delete(n.cp, kind.Node, "", "n1")
		n.start()
		time.Sleep(time.Hour)
		create.Stop()
		n.waitNode(controller.NodeReady)
	})
}

func TestConfigMapChangedDuringARefreshIsNotMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.cp.Apply("apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: default}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {color: red}")
		n.cp.Faults.Inject(controllertest.Fault{Subresource: "token", Delay: 5 * time.Second})
		pod := n.run(podOf("web", "serviceAccountName: default\nvolumes: [{name: a, configMap: {name: settings}}, {name: b, projected: {sources: [{serviceAccountToken: {path: token}}]}}]\n"+serving))
		time.Sleep(time.Second)
		controllertest.Mutate(n.cp, kind.ConfigMap, "default", "settings", func(c *corev1.ConfigMap) { c.Data["color"] = "blue" })
		n.wait("web", ready)
		time.Sleep(10 * time.Second)
		color, err := os.ReadFile(filepath.Join(n.root, "pods", string(pod.UID), "volumes", "a", "color"))
		require.NoError(t, err)
		require.Equal(t, "blue", string(color))
	})
}
