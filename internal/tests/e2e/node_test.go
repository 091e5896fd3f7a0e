package e2e_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestSecondRunOfANodeDisturbsNothing(t *testing.T) {
	temporary, here := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", temporary)
	t.Chdir(here)
	defer func() { // a node leaves nothing behind, here or there
		for _, dir := range []string{temporary, here} {
			left, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.Empty(t, left)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		cluster := start(t, keelson.Config{})
		node, err := cluster.NewNode(t.Context(), keelson.NodeConfig{Name: "rack-1", Runtime: talkative()})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- node.Run(ctx) }()
		synctest.Wait()
		require.ErrorIs(t, node.Run(t.Context()), keelson.ErrAlreadyRun)

		// Logs come through the node's server, which the second call must have left alone.
		pods := client.For(cluster.Client(), kind.Pod)
		pod := kind.Pod.New()
		pod.Namespace, pod.Name = "default", "web"
		pod.Spec.Containers = []corev1.Container{{Name: "web", Image: "web"}}
		_, err = pods.Create(t.Context(), pod)
		require.NoError(t, err)
		waitReady(t, cluster.Client(), "web")
		logs, err := cluster.Client().(client.Streamer).Logs(t.Context(), "default", "web", corev1.PodLogOptions{})
		require.NoError(t, err)
		text, err := io.ReadAll(logs)
		require.NoError(t, err)
		require.Equal(t, "hello\n", string(text))
		require.NoError(t, logs.Close())

		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, node.Close())
		require.NoError(t, node.Close(), "Close may be called again")
	})
}

// TestDialNode reads a log from a simulated node, through a cluster that would otherwise look for its nodes on the network.
func TestDialNode(t *testing.T) {
	nodes := controllertest.NewNodes(controllertest.NodeAgent{NoLeases: true, Behave: runtimetest.Script})
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", Controllers: []func(*controller.Manager) error{nodes.Add}, DialNode: nodes.Dial})
	_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(`
{apiVersion: v1, kind: Node, metadata: {name: rack-1}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: rack-1, containers: [{name: web, image: any, command: [sh, -c, "echo hello; sleep 1000"]}]}}
`))
	require.NoError(t, err)
	waitReady(t, cluster.Client(), "web")
	logs, err := cluster.Client().(client.Streamer).Logs(t.Context(), "default", "web", corev1.PodLogOptions{})
	require.NoError(t, err)
	text, err := io.ReadAll(logs)
	require.NoError(t, err)
	require.Equal(t, "hello\n", string(text))
}

// TestStopPodsGoesOn makes the stop of one pod fail. The other pods still stop, and that pod is stopped by force.
func TestStopPodsGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := start(t, keelson.Config{})
		rt := talkative()
		node, err := cluster.NewNode(t.Context(), keelson.NodeConfig{Name: "rack-1", Runtime: rt})
		require.NoError(t, err)
		defer func() { require.NoError(t, node.Close()) }()
		for _, name := range []string{"a", "b", "c"} {
			_, err := rt.RunPodSandbox(t.Context(), &runtimeapi.PodSandboxConfig{
				Metadata: &runtimeapi.PodSandboxMetadata{Name: name, Uid: name}, Labels: map[string]string{"io.kubernetes.pod.uid": name},
			}, "")
			require.NoError(t, err)
		}
		pods, err := rt.ListPodSandbox(t.Context(), nil)
		require.NoError(t, err)
		broken := errors.New("broken")
		spoil := func(method string) {
			rt.SetFault(func(c runtimetest.Call) (f runtimetest.Fault) {
				if c.Sandbox == pods[1].Id && (c.Method == "StopPodSandbox" || c.Method == method) {
					f.Err = broken
				}
				return f
			})
		}
		spoil("RemovePodSandbox")
		require.ErrorIs(t, node.StopPods(t.Context()), broken)
		left, err := rt.ListPodSandbox(t.Context(), nil)
		require.NoError(t, err)
		require.Len(t, left, 1)
		spoil("")
		require.NoError(t, node.StopPods(t.Context()))
		left, err = rt.ListPodSandbox(t.Context(), nil)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

// talkative is a runtime whose containers say hello.
func talkative() *runtimetest.Runtime {
	return runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior {
		return runtimetest.Behavior{Stdout: "hello\n"}
	}})
}

func waitReady(t *testing.T, c client.Client, name string) {
	t.Helper()
	waitPod(t.Context(), t, c, name, func(*corev1.Pod) bool { return true })
}

// waitPod returns the named pod once it is ready and is the expected one.
func waitPod(ctx context.Context, t *testing.T, c client.Client, name string, meant func(*corev1.Pod) bool) *corev1.Pod {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // in a bubble a pod that never gets ready would wait forever
	defer cancel()
	w, err := client.For(c, kind.Pod).Watch(ctx, client.InNamespace("default"), client.FromRevision(0))
	require.NoError(t, err)
	defer func() { require.NoError(t, w.Close()) }()
	for {
		e, err := w.Next(ctx)
		require.NoError(t, err)
		if p, ok := e.Object.(*corev1.Pod); ok && p.Name == name && meant(p) {
			if _, ready := controller.PodReady(p); ready {
				return p
			}
		}
	}
}

// TestNodeLeftOut restarts a cluster without one of its nodes. That node's pods stop, and those of the other nodes keep running, including
// on a node that joins by itself.
func TestNodeLeftOut(t *testing.T) {
	if goruntime.GOOS != "linux" {
		t.Skip("needs /proc to see what runs")
	}
	cfg := keelson.Config{
		DataDir: t.TempDir(), Without: keelson.Controllers | keelson.Scheduler,
		Nodes: []keelson.NodeConfig{{Name: "stays"}, {Name: "leaves"}},
	}
	cluster, stop := startStoppable(t, cfg)
	node, err := cluster.NewNode(t.Context(), keelson.NodeConfig{Name: "joins"})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- node.Run(ctx) }()
	for _, node := range []string{"stays", "leaves", "joins"} {
		pod := kind.Pod.New()
		pod.Namespace, pod.Name = "default", node
		pod.Spec.NodeName = node
		pod.Spec.Containers = []corev1.Container{{Name: "c", Image: "none", Command: []string{"sleep", "1000"}}}
		_, err := client.For(cluster.Client(), kind.Pod).Create(t.Context(), pod)
		require.NoError(t, err)
		waitReady(t, cluster.Client(), node)
	}
	cancel()
	require.NoError(t, <-ended)
	require.NoError(t, node.Close())
	stop()
	require.Equal(t, []string{"joins", "leaves", "stays"}, supervised(t, cfg.DataDir))

	cfg.Nodes = cfg.Nodes[:1]
	cluster, stop = startStoppable(t, cfg)
	node, err = cluster.NewNode(t.Context(), keelson.NodeConfig{Name: "leaves"}) // waits until its earlier pods have stopped
	require.NoError(t, err)
	require.NoError(t, node.Close())
	require.Equal(t, []string{"joins", "stays"}, supervised(t, cfg.DataDir))
	stop()

	cfg.Nodes, cfg.StopPods = []keelson.NodeConfig{{Name: "joins"}}, true
	cluster, stop = startStoppable(t, cfg)
	require.NoError(t, cluster.Ready(t.Context()))
	stop()
	require.Empty(t, supervised(t, cfg.DataDir))
}

// supervised returns the nodes below a data directory that have pods with live supervisors.
func supervised(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	require.NoError(t, err)
	var nodes []string
	for _, entry := range entries {
		env, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "environ"))
		if err != nil {
			continue
		}
		if _, of, ok := strings.Cut(string(env), "KEELSON_SUPERVISOR="+filepath.Join(dir, "nodes")+"/"); ok {
			node, _, _ := strings.Cut(of, "/")
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}
