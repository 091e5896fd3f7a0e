package kubelet_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// machineFake is a runtime whose machine is the node's.
type machineFake struct{ *runtimetest.Runtime }

func (machineFake) OwnsMachine() bool { return true }

func TestPodsAreEvictedWhenTheMachineRunsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		rt := machineFake{runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior { return runtimetest.Behavior{IgnoreTerm: true} }})}
		root := t.TempDir()
		k, err := kubelet.New(cp.Client, rt, kubelet.Config{
			NodeName: "n1", Root: root, Logger: zaptest.NewLogger(t), Capacity: corev1.ResourceList{"cpu": resource.MustParse("4"), "memory": resource.MustParse("8Gi")},
		})
		require.NoError(t, err)
		var memory, disk atomic.Int64 // free memory, and free disk space in percent
		memory.Store(1 << 30)
		disk.Store(50)
		k.PretendMachine(memory.Load, func() (int64, int64) { return 1 << 40, disk.Load() * (1 << 40) / 100 })
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- k.Run(ctx) }()
		run := func(name, resources string) {
			cp.Apply("apiVersion: v1\nkind: Pod\nmetadata: {name: " + name + "}\nspec: {nodeName: n1, volumes: [{name: scratch, emptyDir: {}}], containers: [{name: main, image: app, command: [serve], resources: " + resources + "}]}")
		}
		wait := func(name string, phase corev1.PodPhase) *corev1.Pod {
			return controllertest.WaitFor(cp, kind.Pod, "default", name, func(p *corev1.Pod) bool { return p.Status.Phase == phase })
		}
		says := func(condition corev1.NodeConditionType, want corev1.ConditionStatus) {
			controllertest.WaitFor(cp, kind.Node, "", "n1", func(n *corev1.Node) bool {
				return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == condition && c.Status == want })
			})
		}
		run("asks", "{requests: {memory: 64Mi}}")
		run("takes", "{}")
		wait("asks", corev1.PodRunning)
		wait("takes", corev1.PodRunning)
		<-time.After(time.Minute)
		wait("takes", corev1.PodRunning)

		memory.Store(50 << 20)
		began := time.Now()
		p := wait("takes", corev1.PodFailed)
		require.Less(t, time.Since(began), 20*time.Second, "it gets no grace of 30 s")
		memory.Store(1 << 30)
		require.Equal(t, "Evicted", p.Status.Reason)
		require.Contains(t, p.Status.Message, "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. Container main was using 1Mi, request is 0")
		require.NotNil(t, p.Status.ContainerStatuses[0].State.Terminated)
		i := slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.DisruptionTarget })
		require.GreaterOrEqual(t, i, 0)
		require.Equal(t, "TerminationByKubelet", p.Status.Conditions[i].Reason)
		says(corev1.NodeMemoryPressure, corev1.ConditionTrue)
		run("late", "{}")
		require.Contains(t, wait("late", corev1.PodFailed).Status.Message, "[MemoryPressure]")
		<-time.After(kubelet.PressureHolds)
		says(corev1.NodeMemoryPressure, corev1.ConditionFalse)
		wait("asks", corev1.PodRunning)

		// Disk: the space of terminated pods is reclaimed first, and then that of evicted pods.
		taken := filepath.Join(root, "pods", string(p.UID))
		require.DirExists(t, taken)
		disk.Store(5)
		<-time.After(kubelet.PressureEvery)
		synctest.Wait()
		require.NoDirExists(t, taken)
		wait("asks", corev1.PodRunning)
		p = wait("asks", corev1.PodFailed)
		says(corev1.NodeDiskPressure, corev1.ConditionTrue)
		require.Contains(t, p.Status.Message, "low on resource: ephemeral-storage")
		<-time.After(time.Minute)
		entries, err := os.ReadDir(filepath.Join(root, "pods"))
		require.NoError(t, err)
		require.Empty(t, entries)
		require.Equal(t, map[string]int{"memory.available": 1, "nodefs.available": 1}, k.Evicted())
		images, err := rt.ListImages(t.Context(), nil)
		require.NoError(t, err)
		require.Len(t, images, 1, "it was in use a minute ago")
		<-time.After(5 * time.Minute)
		images, err = rt.ListImages(t.Context(), nil)
		require.NoError(t, err)
		require.Empty(t, images)
		for _, name := range []string{"asks", "takes"} { // they are deleted like any other pod
			controllertest.Delete(cp, kind.Pod, "default", name)
			controllertest.WaitGone(cp, kind.Pod, "default", name)
		}
		cancel()
		require.NoError(t, <-done)
	})
}
