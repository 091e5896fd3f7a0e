package kubelet_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// tunedNode is a node with 4 CPUs whose kubelet has a test's own Config, on a machine with plenty of memory and disk.
type tunedNode struct {
	*node
	config  kubelet.Config
	cgroups string
}

func newTunedNode(t *testing.T, rt *runtimetest.Runtime, face kruntime.Runtime, config kubelet.Config) *tunedNode {
	cp := controllertest.New(t, controllertest.DisableAdmission("Priority", "PodResizeValidator"))
	cp.Apply("apiVersion: v1\nkind: Namespace\nmetadata: {name: kube-node-lease}")
	n := &tunedNode{node: &node{t: t, cp: cp, rt: rt, face: face, root: t.TempDir(), machine: fstest.MapFS{}}, config: config, cgroups: t.TempDir()}
	n.config.NodeName, n.config.Root, n.config.Logger = "n1", n.root, zaptest.NewLogger(t)
	n.config.Capacity = corev1.ResourceList{"cpu": resource.MustParse("4"), "memory": resource.MustParse("8Gi")}
	return n
}

// restart stops the kubelet if it runs, and starts another.
func (n *tunedNode) restart() {
	if n.stop != nil {
		n.stop()
	}
	k, err := kubelet.New(n.cp.Client, n.face, n.config)
	require.NoError(n.t, err)
	k.PretendMachine(func() int64 { return 1 << 33 }, func() (int64, int64) { return 1 << 40, 1 << 39 })
	k.PretendFiles(n.machine)
	k.PretendCgroups(n.cgroups)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- k.Run(ctx) }()
	n.k, n.stop = k, sync.OnceFunc(func() {
		cancel()
		require.NoError(n.t, <-done)
	})
	n.t.Cleanup(n.stop)
}

func (n *tunedNode) resize(name, resources string) {
	_, err := client.For(n.cp.Client, kind.Pod).Patch(n.t.Context(), "default", name, types.StrategicMergePatchType,
		[]byte(`{"spec": {"containers": [{"name": "main", "resources": `+resources+`}]}}`), func(r *client.Request) { r.Subresource = "resize" })
	require.NoError(n.t, err)
}

// settled returns a pod after two minutes.
func (n *tunedNode) settled(name string) *corev1.Pod {
	<-time.After(2 * time.Minute)
	return n.wait(name, func(*corev1.Pod) bool { return true })
}

func servingWith(resources string) string {
	return `containers: [{name: main, image: app, command: [serve], resources: ` + resources + `}]`
}

func findCondition(p *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	if i := slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind }); i >= 0 {
		return p.Status.Conditions[i]
	}
	return corev1.PodCondition{}
}

func hasFailed(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed }

// meteredRuntime reports the same usage for every container, and remembers the last update of resources.
type meteredRuntime struct {
	machineFake
	memory, layer atomic.Uint64
	updated       atomic.Pointer[runtimeapi.LinuxContainerResources]
}

func (r *meteredRuntime) ListContainerStats(ctx context.Context, filter *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error) {
	list, err := r.Runtime.ListContainerStats(ctx, filter)
	for _, s := range list {
		s.Memory.WorkingSetBytes.Value = r.memory.Load()
		s.WritableLayer = &runtimeapi.FilesystemUsage{UsedBytes: &runtimeapi.UInt64Value{Value: r.layer.Load()}}
	}
	return list, err
}

func (r *meteredRuntime) UpdateContainerResources(ctx context.Context, id string, resources *runtimeapi.ContainerResources) error {
	r.updated.Store(resources.GetLinux())
	return r.Runtime.UpdateContainerResources(ctx, id, resources)
}

func newMeteredNode(t *testing.T, config kubelet.Config) (*tunedNode, *meteredRuntime) {
	rt := &meteredRuntime{machineFake: machineFake{runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior {
		return runtimetest.Behavior{IgnoreTerm: true}
	}})}}
	return newTunedNode(t, rt.Runtime, rt, config), rt
}

func TestAResizeThatDoesNotFitIsDeferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := newMeteredNode(t, kubelet.Config{})
		n.restart()
		for name, more := range map[string]string{"first": "", "important": "priority: 10\n", "other": ""} {
			n.run(podOf(name, more+servingWith(`{requests: {cpu: 1}}`)))
			n.wait(name, ready)
		}
		state := func(name string) string {
			p := n.settled(name)
			st := p.Status.ContainerStatuses[0]
			return fmt.Sprint(st.AllocatedResources.Cpu(), " ", st.Resources.Requests.Cpu(), " ", findCondition(p, corev1.PodResizePending).Reason)
		}
		n.resize("first", `{"requests": {"cpu": "2500m"}}`)
		require.Equal(t, "1 1 Deferred", state("first"))
		n.resize("important", `{"requests": {"cpu": "2500m"}}`)
		n.restart()
		require.Equal(t, "1 1 Deferred", state("first"))
		require.Equal(t, "1 1 Deferred", state("important"))
		require.Nil(t, rt.updated.Load())
		n.run(podOf("filler", servingWith(`{requests: {cpu: 500m}}`)))
		n.wait("filler", ready) // a deferred resize holds nothing

		controllertest.Delete(n.cp, kind.Pod, "default", "other")
		require.Equal(t, "2500m 2500m ", state("important"))
		require.EqualValues(t, 2560, rt.updated.Load().GetCpuShares())
		require.Equal(t, "1 1 Deferred", state("first"))
		n.resize("first", `{"requests": {"cpu": "1"}}`)
		require.Equal(t, "1 1 ", state("first"))
	})
}

func TestAMemoryLimitIsNotLoweredBelowUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := newMeteredNode(t, kubelet.Config{})
		require.NoError(t, os.MkdirAll(filepath.Join(n.cgroups, "system.slice"), 0o700))
		for _, file := range []string{"cgroup.controllers", "system.slice/memory.swap.max"} {
			require.NoError(t, os.WriteFile(filepath.Join(n.cgroups, file), nil, 0o600))
		}
		n.restart()
		rt.memory.Store(49 << 20)
		n.run(podOf("web", servingWith(`{requests: {memory: 16Mi}, limits: {memory: 128Mi}}`)))
		n.wait("web", ready)
		n.resize("web", `{"limits": {"memory": "32Mi"}}`)
		p := n.settled("web")
		c := findCondition(p, corev1.PodResizeInProgress)
		require.Equal(t, "Error", c.Reason)
		require.Contains(t, c.Message, "memory limit (33554432) below current usage (51380224)")
		require.Equal(t, "128Mi", p.Status.ContainerStatuses[0].Resources.Limits.Memory().String())
		require.Nil(t, rt.updated.Load())

		rt.memory.Store(20 << 20)
		require.False(t, condition(n.settled("web"), corev1.PodResizeInProgress))
		require.EqualValues(t, 32<<20, rt.updated.Load().GetMemoryLimitInBytes())
		require.Equal(t, map[string]string{"memory.oom.group": "1", "memory.swap.max": "0"}, rt.updated.Load().GetUnified())
	})
}

func TestEphemeralStorageLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := newMeteredNode(t, kubelet.Config{})
		n.restart()
		const small, large = `{limits: {ephemeral-storage: 5Mi}}`, `{limits: {ephemeral-storage: 1Gi}}`
		n.run(podOf("unlimited", serving))
		n.run(podOf("two", `containers: [{name: a, image: app, resources: `+large+`}, {name: b, image: app, resources: `+small+`}]`))
		p := n.run(podOf("volume", "volumes: [{name: scratch, emptyDir: {}}]\n"+servingWith(small)))
		rt.layer.Store(4 << 20)
		require.True(t, ready(n.settled("volume")))

		data := make([]byte, 2<<20)
		_, err := rand.Read(data) // which no file system compresses
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(n.root, "pods", string(p.UID), "volumes", "scratch", "file"), data, 0o600))
		p = n.settled("volume")
		require.Equal(t, "Failed Evicted Pod ephemeral local storage usage exceeds the total limit of containers 5Mi. ", fmt.Sprint(p.Status.Phase, " ", p.Status.Reason, " ", p.Status.Message))
		require.False(t, condition(p, corev1.DisruptionTarget), "the pod is at fault")
		require.NoDirExists(t, filepath.Join(n.root, "pods", string(p.UID)))
		require.True(t, ready(n.settled("two")))

		rt.layer.Store(6 << 20)
		require.Equal(t, `Container b exceeded its local ephemeral storage limit "5Mi". `, n.wait("two", hasFailed).Status.Message)
		require.True(t, ready(n.settled("unlimited")))
	})
}

func TestACriticalPodPreemptsOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := newMeteredNode(t, kubelet.Config{SystemReserved: corev1.ResourceList{"cpu": resource.MustParse("1")}})
		n.restart()
		for name, cpu := range map[string]string{"large": "2", "small": "1"} {
			n.run(podOf(name, servingWith(`{requests: {cpu: `+cpu+`}}`)))
			n.wait(name, ready)
		}
		n.run(podOf("ordinary", servingWith(`{requests: {cpu: 1}}`)))
		require.Equal(t, "OutOfcpu", n.wait("ordinary", hasFailed).Status.Reason)
		n.run(podOf("critical", "priority: 2000000000\n"+servingWith(`{requests: {cpu: 1}}`)))
		n.wait("critical", ready)
		require.Empty(t, n.processes("small"), "it stops first")
		p := n.wait("small", hasFailed)
		require.Equal(t, "Preempting", p.Status.Reason)
		require.True(t, condition(p, corev1.DisruptionTarget))
		require.True(t, ready(n.settled("large")))
	})
}

func TestASoftThresholdForPIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := newMeteredNode(t, kubelet.Config{
			EvictionSoft: map[string]string{"pid.available": "10%"}, EvictionSoftGracePeriod: map[string]time.Duration{"pid.available": time.Minute},
			EvictionMaxPodGracePeriod: 20 * time.Second,
		})
		n.restart()
		n.run(podOf("web", serving))
		n.wait("web", ready)
		n.machine = fstest.MapFS{
			"proc/sys/kernel/pid_max": {Data: []byte("1000\n")}, "proc/sys/kernel/threads-max": {Data: []byte("9000\n")}, "proc/loadavg": {Data: []byte("0.2 0.1 0.1 1/950 11206\n")},
		}
		began := time.Now()
		n.restart()
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(n *corev1.Node) bool {
			return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
				return c.Type == corev1.NodePIDPressure && c.Status == corev1.ConditionTrue
			})
		})
		n.run(podOf("late", servingWith(`{requests: {cpu: 1}}`)))
		require.Contains(t, n.wait("late", hasFailed).Status.Message, "[PIDPressure]")
		<-time.After(time.Minute)
		require.Equal(t, "The node was low on resource: pids. Threshold quantity: 100, available: 50. ", n.wait("web", hasFailed).Status.Message)
		require.Equal(t, kubelet.PressureEvery+time.Minute+20*time.Second, time.Since(began).Truncate(5*time.Second))
	})
}

// containerRuntime is a meteredRuntime with the cgroupfs driver.
type containerRuntime struct{ *meteredRuntime }

func (containerRuntime) RuntimeConfig(context.Context) (*runtimeapi.RuntimeConfigResponse, error) {
	return &runtimeapi.RuntimeConfigResponse{Linux: &runtimeapi.LinuxRuntimeConfiguration{CgroupDriver: runtimeapi.CgroupDriver_CGROUPFS}}, nil
}

func TestPodsAreEvictedBeforeTheyReachTheLimitForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := newMeteredNode(t, kubelet.Config{
			KubeReserved: corev1.ResourceList{"memory": resource.MustParse("6Gi")}, EvictionHard: map[string]string{"memory.available": "1Gi"},
		})
		n.face = containerRuntime{rt}
		all := filepath.Join(n.cgroups, "keelson_n1")
		require.NoError(t, os.Mkdir(all, 0o700))
		for file, text := range map[string]string{"../cgroup.controllers": "", "memory.max": "", "memory.current": "1", "memory.stat": "inactive_file 0"} {
			require.NoError(t, os.WriteFile(filepath.Join(all, file), []byte(text), 0o600))
		}
		n.restart()
		n.run(podOf("web", serving))
		require.True(t, ready(n.settled("web")))
		limit, err := os.ReadFile(filepath.Join(all, "memory.max"))
		require.NoError(t, err)
		require.Equal(t, "2147483648", string(limit))
		require.Equal(t, "1Gi", controllertest.Get(n.cp, kind.Node, "", "n1").Status.Allocatable.Memory().String())

		require.NoError(t, os.WriteFile(filepath.Join(all, "memory.current"), []byte("1610612736"), 0o600))
		require.Contains(t, n.wait("web", hasFailed).Status.Message, "memory. Threshold quantity: 1Gi, available: 512Mi")
		require.Equal(t, map[string]int{"allocatableMemory.available": 1}, n.k.Evicted())
	})
}

func TestTheDownwardAPIDefaultsToAllocatable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got atomic.Value
		rt := runtimetest.New(runtimetest.Config{Behave: func(p runtimetest.Process) runtimetest.Behavior {
			got.Store(p.Env["CPUS"])
			return runtimetest.Behavior{}
		}})
		n := newTunedNode(t, rt, rt, kubelet.Config{KubeReserved: corev1.ResourceList{"cpu": resource.MustParse("1")}})
		n.restart()
		n.run(podOf("web", `containers: [{name: main, image: app, env: [{name: CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}]}]`))
		n.wait("web", ready)
		require.Equal(t, "3", got.Load())
	})
}
