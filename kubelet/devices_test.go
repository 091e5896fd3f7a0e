package kubelet_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet/devices"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// gpus is an in-process driver. It records the pod's phase in the API when its devices are released.
type gpus struct {
	cp     *controllertest.ControlPlane
	mu     sync.Mutex
	phases []corev1.PodPhase
}

func (*gpus) Prepare(_ context.Context, c *resourcev1.ResourceClaim) ([]devices.Device, error) {
	return []devices.Device{
		{Requests: []string{"big"}, CDI: []string{"example.com/gpu=0"}, Env: map[string]string{"GPUS": "0", "OWN": "driver"}},
		{Requests: []string{"small"}, CDI: []string{"example.com/gpu=1"}},
	}, nil
}

func (g *gpus) Unprepare(context.Context, devices.Claim) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.phases = append(g.phases, controllertest.Get(g.cp, kind.Pod, "default", "web").Status.Phase)
	return nil
}

func (g *gpus) released() []corev1.PodPhase {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.phases)
}

// injecting is a container runtime that records the devices of its containers.
type injecting struct {
	*registry
	got map[string]*runtimeapi.ContainerConfig
}

func (r *injecting) CreateContainer(ctx context.Context, sandbox string, c *runtimeapi.ContainerConfig, s *runtimeapi.PodSandboxConfig) (string, error) {
	r.mu.Lock()
	r.got[c.Metadata.Name] = c
	r.mu.Unlock()
	return r.registry.CreateContainer(ctx, sandbox, c, s)
}

func (r *injecting) config(container string) (ids []string, env map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	env = map[string]string{}
	for _, d := range r.got[container].CDIDevices {
		ids = append(ids, d.Name)
	}
	for _, e := range r.got[container].Envs {
		env[e.Key] = string(e.Value)
	}
	return ids, env
}

const usesClaim = `
resourceClaims: [{name: gpu, resourceClaimName: data}]
containers:
- {name: one, image: app, command: [serve], env: [{name: OWN, value: mine}], resources: {claims: [{name: gpu, request: big}]}}
- {name: all, image: app, command: [serve], resources: {claims: [{name: gpu}]}}
- {name: none, image: app, command: [serve]}`

// claimFor creates a claim and reserves it for a pod, as the scheduler does.
func claimFor(n *node, pod *corev1.Pod) {
	n.cp.Apply(`{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: data}, spec: {devices: {requests: [{name: big, exactly: {deviceClassName: gpu}}, {name: small, exactly: {deviceClassName: gpu}}]}}}`)
	controllertest.MutateStatus(n.cp, kind.ResourceClaim, "default", "data", func(c *resourcev1.ResourceClaim) {
		c.Status.Allocation = &resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{
			{Request: "big", Driver: "gpu.example.com", Pool: "n1", Device: "0"}, {Request: "small", Driver: "gpu.example.com", Pool: "n1", Device: "1"},
		}}}
		c.Status.ReservedFor = []resourcev1.ResourceClaimConsumerReference{{Resource: "pods", Name: pod.Name, UID: pod.UID}}
	})
}

func TestADeletedPodStaysUntilItsDevicesAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := runtimetest.New(runtimetest.Config{})
		n := newNodeOn(t, fake, &injecting{registry: &registry{Runtime: fake}, got: map[string]*runtimeapi.ContainerConfig{}})
		restartWith := func(drivers map[string]devices.Driver) {
			n.stop()
			n.drivers = drivers
			n.start()
		}
		driver := &gpus{cp: n.cp}
		restartWith(map[string]devices.Driver{"gpu.example.com": driver})
		claimFor(n, n.run(podOf("web", usesClaim)))
		n.wait("web", ready)
		restartWith(nil)
		controllertest.Delete(n.cp, kind.Pod, "default", "web")
		time.Sleep(2 * time.Minute)
		require.NotNil(t, controllertest.Get(n.cp, kind.Pod, "default", "web").DeletionTimestamp)
		restartWith(map[string]devices.Driver{"gpu.example.com": driver})
		controllertest.WaitGone(n.cp, kind.Pod, "default", "web")
		require.Len(t, driver.released(), 1)
	})
}

func TestDevicesGetIntoContainers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := runtimetest.New(runtimetest.Config{Behave: func(p runtimetest.Process) runtimetest.Behavior { return runtimetest.Behavior{TermCode: 0} }})
		rt := &injecting{registry: &registry{Runtime: fake}, got: map[string]*runtimeapi.ContainerConfig{}}
		n := newNodeOn(t, fake, rt)
		driver := &gpus{cp: n.cp}
		claimFor(n, n.run(podOf("web", usesClaim)))
		time.Sleep(time.Minute)
		require.Contains(t, said(n), "driver gpu.example.com is not registered on this node")

		n.stop()
		n.drivers = map[string]devices.Driver{"gpu.example.com": driver}
		n.start()
		n.wait("web", ready)
		ids, env := rt.config("one")
		require.Equal(t, []string{"example.com/gpu=0"}, ids)
		require.Equal(t, "0", env["GPUS"])
		require.Equal(t, "mine", env["OWN"])
		ids, env = rt.config("all")
		require.Equal(t, []string{"example.com/gpu=0", "example.com/gpu=1"}, ids)
		require.Equal(t, "driver", env["OWN"])
		ids, env = rt.config("none")
		require.Empty(t, ids)
		require.NotContains(t, env, "GPUS")

		// The next kubelet knows what the last one prepared.
		n.stop()
		n.start()
		time.Sleep(time.Minute)
		require.Empty(t, driver.released())
		controllertest.Delete(n.cp, kind.Pod, "default", "web")
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, []corev1.PodPhase{corev1.PodRunning}, driver.released(), "before others hear that the pod has ended, and once")
	})
}

func TestProcessesHaveNoCDI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{Behave: func(p runtimetest.Process) runtimetest.Behavior {
			return runtimetest.Behavior{Exits: true, After: 5 * time.Second}
		}}))
		n.stop()
		driver := &gpus{cp: n.cp}
		n.drivers = map[string]devices.Driver{"gpu.example.com": driver}
		n.start()
		claimFor(n, n.run(podOf("web", "restartPolicy: Never"+usesClaim)))
		p := n.wait("web", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		require.NotNil(t, p)
		require.Equal(t, []corev1.PodPhase{corev1.PodRunning}, driver.released(), "before the API hears that the pod has ended")
		require.Contains(t, said(n), "Container one runs as a process, which CDI changes nothing for")
	})
}

func TestContainersNameRequestsThatExist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		claimFor(n, n.run(podOf("web", strings.Replace(usesClaim, "request: big", "request: bigg", 1))))
		time.Sleep(time.Minute)
		require.Contains(t, said(n), "container one: resources.claims: resourceclaim data has no request bigg, but big, small")
	})
}

// said returns the messages of all events.
func said(n *node) string {
	time.Sleep(time.Second) // events are written a little later
	synctest.Wait()
	out := ""
	for _, e := range controllertest.List(n.cp, kind.Event, "default") {
		out += e.Message + "\n"
	}
	return out
}
