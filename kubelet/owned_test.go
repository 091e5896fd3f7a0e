package kubelet_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// remote is a runtime that has other clients too, on a shared machine.
type remote struct{ *runtimetest.Runtime }

func (remote) OwnsMachine() bool { return false }

func TestAgentsLeaveOthersPodsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := runtimetest.New(runtimetest.Config{})
		n := newNodeOn(t, rt, remote{rt})
		other, err := kubelet.New(n.api, remote{rt}, kubelet.Config{
			NodeName: "n2", Root: t.TempDir(), Logger: zaptest.NewLogger(t), Address: "10.0.0.2",
			Capacity: corev1.ResourceList{"cpu": resource.MustParse("4"), "memory": resource.MustParse("8Gi")},
		})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- other.Run(ctx) }()

		sandbox := func(name string, labels map[string]string) string {
			id, err := rt.RunPodSandbox(t.Context(), &runtimeapi.PodSandboxConfig{
				Metadata: &runtimeapi.PodSandboxMetadata{Name: name, Namespace: "default", Uid: name}, LogDirectory: t.TempDir(), Labels: labels,
			}, "")
			require.NoError(t, err)
			return id
		}
		ofKubelet := func(name string) map[string]string {
			return map[string]string{"io.kubernetes.pod.name": name, "io.kubernetes.pod.namespace": "default", "io.kubernetes.pod.uid": name}
		}
		crictls, kubelets := sandbox("crictls", nil), sandbox("kubelets", ofKubelet("kubelets"))
		// A sandbox from an earlier release, without our label, whose pod is no longer in the API. It exists before the kubelet
		// starts, because a starting kubelet removes the log directories that have no sandbox.
		n.stop()
		require.NoError(t, os.MkdirAll(filepath.Join(n.root, "logs", "default_left_left"), 0o755))
		left := sandbox("left", ofKubelet("left"))
		n.start()

		n.run(podOf("one", serving))
		n.run("apiVersion: v1\nkind: Pod\nmetadata: {name: two}\nspec: {nodeName: n2, " + serving + "}")
		n.wait("one", ready)
		n.wait("two", ready)
		<-time.After(time.Minute)
		ids := func() map[string]bool {
			list, err := rt.ListPodSandbox(t.Context(), nil)
			require.NoError(t, err)
			out := map[string]bool{}
			for _, s := range list {
				out[s.Id] = s.State == runtimeapi.PodSandboxState_SANDBOX_READY
			}
			return out
		}
		now := ids()
		require.Len(t, now, 4)
		require.True(t, now[crictls] && now[kubelets])
		require.NotContains(t, now, left)

		for _, running := range []bool{true, false} { // with its workers, and from the runtime alone
			if !running {
				cancel()
				require.NoError(t, <-done)
			}
			require.NoError(t, other.StopPods(t.Context()))
			require.Len(t, n.processes("one"), 1)
			require.Empty(t, n.processes("two"))
			require.True(t, ids()[crictls] && ids()[kubelets])
		}
		mine, err := n.k.Sandboxes(t.Context())
		require.NoError(t, err)
		require.Len(t, mine, 1)
		controllertest.Delete(n.cp, kind.Pod, "default", "one")
		controllertest.WaitGone(n.cp, kind.Pod, "default", "one")
	})
}

// TestSysctls covers a pod with a forbidden sysctl, which only a container runtime would set.
func TestSysctls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pod = `{securityContext: {sysctls: [{name: net.core.somaxconn, value: "1024"}]}, ` + serving + `}`
		manifest := func(name string) string {
			return "apiVersion: v1\nkind: Pod\nmetadata: {name: " + name + "}\nspec: {nodeName: n1, " + pod[1:]
		}
		rt := runtimetest.New(runtimetest.Config{})
		containers := newNodeOn(t, rt, remote{rt})
		containers.run(manifest("greedy"))
		p := containers.wait("greedy", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
		require.Equal(t, "SysctlForbidden", p.Status.Reason)
		require.Contains(t, p.Status.Message, `forbidden sysctl: "net.core.somaxconn" not allowlisted`)
		containers.stop()

		processes := newNode(t, runtimetest.New(runtimetest.Config{}))
		processes.run(manifest("process"))
		processes.wait("process", ready)
	})
}

func TestSharedLogDirectoryDoesNotMakePodsOurs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt, logs := runtimetest.New(runtimetest.Config{}), t.TempDir()
		running, stopped := filepath.Join(logs, "default_running_1"), filepath.Join(logs, "default_stopped_2")
		require.NoError(t, os.Mkdir(running, 0o755))
		require.NoError(t, os.Mkdir(stopped, 0o755))
		foreign, err := rt.RunPodSandbox(t.Context(), &runtimeapi.PodSandboxConfig{
			Metadata: &runtimeapi.PodSandboxMetadata{Name: "running", Namespace: "default", Uid: "1"}, LogDirectory: running,
			Labels: map[string]string{"io.kubernetes.pod.name": "running", "io.kubernetes.pod.namespace": "default", "io.kubernetes.pod.uid": "1"},
		}, "")
		require.NoError(t, err)
		n := newTunedNode(t, rt, remote{rt}, kubelet.Config{PodLogsDir: logs})
		n.restart()
		own := filepath.Join(logs, "default_web_"+string(n.run(podOf("web", serving)).UID))
		require.True(t, ready(n.settled("web")))
		st, err := rt.PodSandboxStatus(t.Context(), foreign, false)
		require.NoError(t, err)
		require.Equal(t, runtimeapi.PodSandboxState_SANDBOX_READY, st.GetStatus().GetState())
		require.DirExists(t, own)

		n.stop() // the pod vanishes from the runtime and the API while no kubelet runs
		sandboxes, err := n.k.Sandboxes(t.Context())
		require.NoError(t, err)
		require.Len(t, sandboxes, 1)
		require.NoError(t, rt.StopPodSandbox(t.Context(), sandboxes[0].Id))
		require.NoError(t, rt.RemovePodSandbox(t.Context(), sandboxes[0].Id))
		require.NoError(t, client.For(n.cp.Client, kind.Pod).Delete(t.Context(), "default", "web", client.GracePeriod(0)))
		n.restart()
		time.Sleep(time.Minute)
		require.NoDirExists(t, own)
		require.DirExists(t, running)
		require.DirExists(t, stopped)
	})
}

func TestStoppedKubeletRemovesOnlyItsEmptyCgroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := runtimetest.New(runtimetest.Config{})
		n := newTunedNode(t, rt, remote{rt}, kubelet.Config{})
		for _, dir := range []string{"cpu/keelson_n1/burstable", "cpu/keelson_n2", "memory/keelson_n1/burstable/pod1"} {
			require.NoError(t, os.MkdirAll(filepath.Join(n.cgroups, dir), 0o755))
		}
		n.restart()
		synctest.Wait()
		n.stop()
		require.NoDirExists(t, filepath.Join(n.cgroups, "cpu/keelson_n1"))
		require.DirExists(t, filepath.Join(n.cgroups, "cpu/keelson_n2"))
		require.DirExists(t, filepath.Join(n.cgroups, "memory/keelson_n1/burstable/pod1"))
	})
}
