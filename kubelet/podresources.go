package kubelet

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	podresources "k8s.io/kubelet/pkg/apis/podresources/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/internal/deviceplugin"
	"github.com/keelson-dev/keelson/kubelet/internal/unixsocket"
)

// podResourcesDir is below the kubelet's root.
const podResourcesDir = "pod-resources"

// podResourcesServer implements the pod-resources API v1. Without CPU and memory managers, no container has exclusive CPUs or memory.
type podResourcesServer struct {
	podresources.UnimplementedPodResourcesListerServer
	kubelet *Kubelet
}

func (k *Kubelet) servePodResources(root *os.Root) (stop func(), err error) {
	if err := files.MkdirAllUnsyncedIn(root, podResourcesDir, 0o750); err != nil {
		return nil, err
	}
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	podresources.RegisterPodResourcesListerServer(server, &podResourcesServer{kubelet: k})
	return unixsocket.Serve(server, filepath.Join(k.config.Root, podResourcesDir, "kubelet.sock"))
}

// List returns the devices of all pods that have not finished.
func (s *podResourcesServer) List(context.Context, *podresources.ListPodResourcesRequest) (*podresources.ListPodResourcesResponse, error) {
	_, pods := s.kubelet.occupants()
	slices.SortFunc(pods, func(a, b *corev1.Pod) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	out := &podresources.ListPodResourcesResponse{}
	for _, pod := range pods {
		out.PodResources = append(out.PodResources, s.resourcesOf(pod))
	}
	return out, nil
}

// Get returns the devices of one pod.
func (s *podResourcesServer) Get(_ context.Context, req *podresources.GetPodResourcesRequest) (*podresources.GetPodResourcesResponse, error) {
	_, pods := s.kubelet.occupants()
	for _, pod := range pods {
		if pod.Namespace == req.GetPodNamespace() && pod.Name == req.GetPodName() {
			return &podresources.GetPodResourcesResponse{PodResources: s.resourcesOf(pod)}, nil
		}
	}
	return nil, status.Errorf(codes.NotFound, "pod %s in namespace %s not found", req.GetPodName(), req.GetPodNamespace())
}

// GetAllocatableResources returns the healthy devices of device plugins.
func (s *podResourcesServer) GetAllocatableResources(context.Context, *podresources.AllocatableResourcesRequest) (*podresources.AllocatableResourcesResponse, error) {
	return &podresources.AllocatableResourcesResponse{Devices: containerDevices(s.kubelet.devicePlugins.Healthy())}, nil
}

func (s *podResourcesServer) resourcesOf(pod *corev1.Pod) *podresources.PodResources {
	out := &podresources.PodResources{Name: pod.Name, Namespace: pod.Namespace}
	devices := s.kubelet.devicePlugins.Devices(pod.UID)
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if i >= len(pod.Spec.InitContainers) || podstate.Sidecar(&c) {
			out.Containers = append(out.Containers, &podresources.ContainerResources{Name: c.Name, Devices: containerDevices(devices[c.Name]), DynamicResources: s.claimsOf(pod, &c)})
		}
	}
	return out
}

// claimsOf returns the prepared devices of a container's ResourceClaims.
func (s *podResourcesServer) claimsOf(pod *corev1.Pod, c *corev1.Container) []*podresources.DynamicResource {
	var out []*podresources.DynamicResource
	for i := range pod.Spec.ResourceClaims {
		entry := &pod.Spec.ResourceClaims[i]
		name, _ := dra.ResourceClaimOf(pod, entry)
		claim := &podresources.DynamicResource{ClaimName: name, ClaimNamespace: pod.Namespace}
		for _, d := range s.kubelet.devices.Of(pod.UID)[name] {
			if !slices.ContainsFunc(c.Resources.Claims, func(use corev1.ResourceClaim) bool { return use.Name == entry.Name && d.For(use.Request) }) {
				continue
			}
			device := &podresources.ClaimResource{DriverName: d.Driver, PoolName: d.Pool, DeviceName: d.Name}
			for _, id := range d.CDI {
				device.CdiDevices = append(device.CdiDevices, &podresources.CDIDevice{Name: id})
			}
			claim.ClaimResources = append(claim.ClaimResources, device)
		}
		if len(claim.ClaimResources) > 0 {
			out = append(out, claim)
		}
	}
	return out
}

// containerDevices has an entry for each device, since each has its own topology.
func containerDevices(resources map[corev1.ResourceName][]deviceplugin.Device) []*podresources.ContainerDevices {
	var out []*podresources.ContainerDevices
	for _, name := range slices.Sorted(maps.Keys(resources)) {
		for _, d := range resources[name] {
			entry := &podresources.ContainerDevices{ResourceName: string(name), DeviceIds: []string{d.ID}}
			if len(d.NUMA) > 0 {
				entry.Topology = &podresources.TopologyInfo{}
			}
			for _, id := range d.NUMA {
				entry.Topology.Nodes = append(entry.Topology.Nodes, &podresources.NUMANode{ID: id})
			}
			out = append(out, entry)
		}
	}
	return out
}
