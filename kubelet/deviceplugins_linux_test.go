package kubelet_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
	podresources "k8s.io/kubelet/pkg/apis/podresources/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/kubelet/devices"
	"github.com/keelson-dev/keelson/kubelet/internal/unixsocket"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

const gpu = "example.com/gpu"

// gpuPlugin has the devices a to d, and prefers the last.
type gpuPlugin struct {
	api.UnimplementedDevicePluginServer
	registration.UnimplementedRegistrationServer
	broken    chan string // a device fails
	preStarts atomic.Int32
}

func (*gpuPlugin) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.DevicePlugin, Name: gpu, SupportedVersions: []string{api.Version}}, nil
}

func (*gpuPlugin) NotifyRegistrationStatus(context.Context, *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil
}

func (*gpuPlugin) GetDevicePluginOptions(context.Context, *api.Empty) (*api.DevicePluginOptions, error) {
	return &api.DevicePluginOptions{PreStartRequired: true, GetPreferredAllocationAvailable: true}, nil
}

func (p *gpuPlugin) ListAndWatch(_ *api.Empty, stream grpc.ServerStreamingServer[api.ListAndWatchResponse]) error {
	for broken := ""; ; {
		list := &api.ListAndWatchResponse{}
		for _, id := range []string{"a", "b", "c", "d"} {
			health := map[bool]string{false: api.Healthy, true: api.Unhealthy}[id == broken]
			list.Devices = append(list.Devices, &api.Device{ID: id, Health: health, Topology: &api.TopologyInfo{Nodes: []*api.NUMANode{{ID: 1}}}})
		}
		if err := stream.Send(list); err != nil {
			return err
		}
		select {
		case broken = <-p.broken:
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (*gpuPlugin) GetPreferredAllocation(_ context.Context, req *api.PreferredAllocationRequest) (*api.PreferredAllocationResponse, error) {
	ids := append(req.GetContainerRequests()[0].GetAvailableDeviceIDs(), "unknown")
	slices.Reverse(ids)
	return &api.PreferredAllocationResponse{ContainerResponses: []*api.ContainerPreferredAllocationResponse{{DeviceIDs: ids}}}, nil
}

func (*gpuPlugin) Allocate(_ context.Context, req *api.AllocateRequest) (*api.AllocateResponse, error) {
	ids := strings.Join(req.GetContainerRequests()[0].GetDevicesIds(), "")
	return &api.AllocateResponse{ContainerResponses: []*api.ContainerAllocateResponse{{
		Envs: map[string]string{"GPUS": ids}, Annotations: map[string]string{gpu: ids}, CdiDevices: []*api.CDIDevice{{Name: gpu + "=" + ids}},
		Mounts:  []*api.Mount{{ContainerPath: "/driver", HostPath: "/opt/driver", ReadOnly: true}},
		Devices: []*api.DeviceSpec{{ContainerPath: "/dev/gpu", HostPath: "/dev/null", Permissions: "rw"}},
	}}}, nil
}

func (p *gpuPlugin) PreStartContainer(context.Context, *api.PreStartContainerRequest) (*api.PreStartContainerResponse, error) {
	p.preStarts.Add(1)
	return &api.PreStartContainerResponse{}, nil
}

func (p *gpuPlugin) serve(t *testing.T, socket string) (stop func()) {
	server := grpc.NewServer()
	api.RegisterDevicePluginServer(server, p)
	registration.RegisterRegistrationServer(server, p)
	stop, err := unixsocket.Serve(server, socket)
	require.NoError(t, err)
	t.Cleanup(stop)
	return stop
}

// configRuntime has containers, and remembers their configurations by POD/CONTAINER.
type configRuntime struct {
	*runtimetest.Runtime
	configs sync.Map
}

func (*configRuntime) RuntimeConfig(context.Context) (*runtimeapi.RuntimeConfigResponse, error) {
	return &runtimeapi.RuntimeConfigResponse{Linux: &runtimeapi.LinuxRuntimeConfiguration{}}, nil
}

func (r *configRuntime) CreateContainer(ctx context.Context, id string, c *runtimeapi.ContainerConfig, s *runtimeapi.PodSandboxConfig) (string, error) {
	r.configs.Store(s.GetMetadata().GetName()+"/"+c.GetMetadata().GetName(), c)
	return r.Runtime.CreateContainer(ctx, id, c, s)
}

func TestDevicePlugins(t *testing.T) {
	rt := &configRuntime{Runtime: runtimetest.New(runtimetest.Config{})}
	n := newTunedNode(t, rt.Runtime, rt, kubelet.Config{DevicePlugins: true, RelistEvery: 100 * time.Millisecond})
	n.config.Root = filepath.Join(n.root, strings.Repeat("long", 30)) // more than a socket address holds
	n.restart()
	dial := func(dir string) *grpc.ClientConn {
		socket := filepath.Join(n.config.Root, dir, "kubelet.sock")
		require.Eventually(t, func() bool { _, err := os.Stat(socket); return err == nil }, time.Minute, 5*time.Millisecond)
		conn, err := unixsocket.Dial(socket)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, conn.Close()) })
		return conn
	}
	offers := func(want string) {
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(n *corev1.Node) bool {
			return fmt.Sprint(n.Status.Allocatable.Name(gpu, ""), "/", n.Status.Capacity.Name(gpu, "")) == want
		})
	}
	config := func(name string) *runtimeapi.ContainerConfig {
		c, _ := rt.configs.Load(name)
		config, _ := c.(*runtimeapi.ContainerConfig)
		return config
	}
	gpus := func(name string) string { return config(name).GetAnnotations()[gpu] }
	health := func(pod string, want corev1.ResourceHealthStatus) {
		n.wait(pod, func(p *corev1.Pod) bool {
			list := p.Status.ContainerStatuses[0].AllocatedResourcesStatus
			return len(list) == 1 && list[0].Resources[0].Health == want
		})
	}
	const one, two = `{limits: {` + gpu + `: 1}}`, `{limits: {` + gpu + `: 2}}`

	registrar := api.NewRegistrationClient(dial("device-plugins"))
	plugin, socket := &gpuPlugin{broken: make(chan string)}, filepath.Join(n.config.Root, "device-plugins", "gpu.sock")
	stop := plugin.serve(t, socket)
	for want, req := range map[string]*api.RegisterRequest{
		"want v1beta1":              {Version: "v1alpha", Endpoint: "gpu.sock", ResourceName: gpu},
		"want an extended resource": {Version: api.Version, Endpoint: "gpu.sock", ResourceName: "cpu"},
		"want the name of a socket": {Version: api.Version, ResourceName: gpu},
	} {
		_, err := registrar.Register(t.Context(), req, grpc.WaitForReady(true))
		require.ErrorContains(t, err, want)
	}
	_, err := registrar.Register(t.Context(), &api.RegisterRequest{Version: api.Version, Endpoint: "gpu.sock", ResourceName: gpu})
	require.NoError(t, err)
	offers("4/4")

	n.run(podOf("train", `initContainers:
- {name: init, image: app, command: ["true"], args: ["$(GPUS)"], env: [{name: GPUS, value: own}], resources: `+two+`}
- {name: sidecar, image: app, command: [serve, "$(GPUS)"], args: ["-a=$(GPUS)"], restartPolicy: Always, resources: `+one+`}
`+servingWith(two)))
	n.wait("train", ready)
	require.Equal(t, []string{"dc", "c", "db"}, []string{gpus("train/init"), gpus("train/sidecar"), gpus("train/main")})
	require.Equal(t, []string{"serve", "c", "-a=c"}, slices.Concat(config("train/sidecar").Command, config("train/sidecar").Args))
	require.Equal(t, []string{"own"}, config("train/init").Args)
	c := config("train/main")
	env, mount := c.Envs[len(c.Envs)-1], c.Mounts[len(c.Mounts)-1]
	require.Equal(t, "GPUS=db /opt/driver:/driver:true /dev/null:/dev/gpu:rw example.com/gpu=db", fmt.Sprintf("%s=%s %s:%s:%t %s:%s:%s %s",
		env.Key, env.Value, mount.HostPath, mount.ContainerPath, mount.Readonly, c.Devices[0].HostPath, c.Devices[0].ContainerPath, c.Devices[0].Permissions, c.CDIDevices[0].Name))
	require.EqualValues(t, 3, plugin.preStarts.Load())
	n.run(podOf("greedy", servingWith(two)))
	require.Equal(t, "OutOf"+gpu, n.wait("greedy", hasFailed).Status.Reason)

	plugin.broken <- "d"
	offers("3/4")
	health("train", corev1.ResourceHealthStatusUnhealthy)
	lister := podresources.NewPodResourcesListerClient(dial("pod-resources"))
	allocatable, err := lister.GetAllocatableResources(t.Context(), &podresources.AllocatableResourcesRequest{})
	require.NoError(t, err)
	require.Len(t, allocatable.GetDevices(), 3)
	_, err = lister.Get(t.Context(), &podresources.GetPodResourcesRequest{PodNamespace: "default", PodName: "greedy"})
	require.Equal(t, codes.NotFound, status.Code(err))

	// After a restart of the kubelet, pods keep their devices, and a new pod waits for the plugin, which now uses the plugin registry.
	n.restart()
	offers("0/4")
	health("train", corev1.ResourceHealthStatusUnknown)
	require.NoFileExists(t, socket)
	stop()
	n.run(podOf("late", servingWith(one)))
	n.wait("late", func(p *corev1.Pod) bool { return p.Status.StartTime != nil })
	stop = plugin.serve(t, filepath.Join(n.config.Root, "plugins_registry", "gpu.sock"))
	n.wait("late", ready)
	require.Equal(t, "a", gpus("late/main"))
	list, err := podresources.NewPodResourcesListerClient(dial("pod-resources")).List(t.Context(), &podresources.ListPodResourcesRequest{})
	require.NoError(t, err)
	var got []string
	for _, p := range list.GetPodResources() {
		for _, c := range p.GetContainers() {
			for _, d := range c.GetDevices() {
				got = append(got, fmt.Sprintf("%s/%s %s@%d", p.GetName(), c.GetName(), d.GetDeviceIds(), d.GetTopology().GetNodes()[0].GetID()))
			}
		}
	}
	require.Equal(t, []string{"late/main [a]@1", "train/sidecar [c]@1", "train/main [d]@1", "train/main [b]@1"}, got)

	controllertest.Delete(n.cp, kind.Pod, "default", "train")
	controllertest.WaitGone(n.cp, kind.Pod, "default", "train")
	n.run(podOf("next", servingWith(two)))
	n.wait("next", ready)
	require.Equal(t, "dc", gpus("next/main"))
	stop()
	offers("0/4")
}

func TestPodResourcesListClaims(t *testing.T) {
	rt := runtimetest.New(runtimetest.Config{})
	n := newTunedNode(t, rt, rt, kubelet.Config{DevicePlugins: true})
	n.config.DeviceDrivers = map[string]devices.Driver{"gpu.example.com": &gpus{cp: n.cp}}
	claimFor(n.node, n.run(podOf("web", usesClaim)))
	n.restart()
	n.wait("web", ready)
	conn, err := unixsocket.Dial(filepath.Join(n.root, "pod-resources", "kubelet.sock"))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	resp, err := podresources.NewPodResourcesListerClient(conn).Get(t.Context(), &podresources.GetPodResourcesRequest{PodNamespace: "default", PodName: "web"})
	require.NoError(t, err)
	var got []string
	for _, c := range resp.GetPodResources().GetContainers() {
		for _, claim := range c.GetDynamicResources() {
			for _, d := range claim.GetClaimResources() {
				got = append(got, strings.Join([]string{c.GetName(), claim.GetClaimName(), d.GetDriverName(), d.GetCdiDevices()[0].GetName()}, " "))
			}
		}
	}
	require.Equal(t, []string{"one data gpu.example.com example.com/gpu=0", "all data gpu.example.com example.com/gpu=0", "all data gpu.example.com example.com/gpu=1"}, got)
}
