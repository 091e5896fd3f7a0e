package kubelet

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/internal/deviceplugin"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// openDevicePlugins loads the checkpoint of device plugins and, if configured, opens the sockets for them and for the pod-resources API.
// The returned function closes them all.
func (k *Kubelet) openDevicePlugins(root *os.Root, w *plugins.Watcher) (func(), error) {
	m, err := deviceplugin.New(root, k.logger, k.devicesChanged)
	if err != nil {
		return nil, err
	}
	k.devicePlugins = m
	m.Watch(w)
	if !k.config.DevicePlugins {
		return m.Close, nil
	}
	stopRegistration, err := m.Serve()
	if err != nil {
		return nil, fmt.Errorf("Config.DevicePlugins: %w", err)
	}
	stopPodResources, err := k.servePodResources(root)
	if err != nil {
		stopRegistration()
		m.Close()
		return nil, fmt.Errorf("Config.DevicePlugins: %w", err)
	}
	return func() {
		stopPodResources()
		stopRegistration()
		m.Close()
	}, nil
}

// devicesChanged triggers status updates for the Node and for the pods with devices.
func (k *Kubelet) devicesChanged() {
	rungroup.Notify(k.nodeStale)
	for _, uid := range k.devicePlugins.Pods() {
		if w := k.worker(uid); w != nil {
			rungroup.Notify(w.wake)
		}
	}
}

// nodeResources returns the Node's capacity and allocatable resources, with those of device plugins.
func (k *Kubelet) nodeResources() (capacity, allocatable corev1.ResourceList) {
	capacity, allocatable = maps.Clone(k.capacity), maps.Clone(k.allocatable)
	if k.devicePlugins == nil { // before Run
		return capacity, allocatable
	}
	maps.Copy(capacity, k.devicePlugins.Capacity(time.Now()))
	for name, healthy := range k.devicePlugins.Healthy() {
		allocatable[name] = *resource.NewQuantity(int64(len(healthy)), resource.DecimalSI)
	}
	return capacity, allocatable
}

// admissible returns the resources that pods are admitted against. A pod is not rejected because a device is unhealthy or its plugin is
// unavailable: it waits.
func (k *Kubelet) admissible() corev1.ResourceList {
	out := maps.Clone(k.allocatable)
	for name, q := range k.devicePlugins.Capacity(time.Now()) {
		if !q.IsZero() {
			out[name] = q
		}
	}
	return out
}

// reserve waits for the resources that a pod needs before its sandbox is created: those of preempted pods, and the devices of device
// plugins.
func (k *Kubelet) reserve(ctx context.Context, pod *corev1.Pod) error {
	if err := k.awaitPreempted(ctx, pod); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, k.config.RuntimeTimeout)
	defer cancel()
	return k.devicePlugins.Allocate(ctx, pod)
}

// addPluginVariables gives a container the environment variables of device plugins. Its own take precedence.
func addPluginVariables(config *runtimeapi.ContainerConfig, responses []*pluginapi.ContainerAllocateResponse) {
	for _, r := range responses {
		for _, key := range slices.Sorted(maps.Keys(r.GetEnvs())) {
			if !slices.ContainsFunc(config.Envs, func(e *runtimeapi.KeyValue) bool { return e.Key == key }) {
				config.Envs = append(config.Envs, &runtimeapi.KeyValue{Key: key, Value: []byte(r.GetEnvs()[key])})
			}
		}
	}
}

// addPluginDevices gives a container the devices of device plugins. Its own mounts take precedence.
func (k *Kubelet) addPluginDevices(
	pod *corev1.Pod, config *runtimeapi.ContainerConfig, responses []*pluginapi.ContainerAllocateResponse, f *features,
) {
	for _, r := range responses {
		for key, value := range r.GetAnnotations() {
			if _, ok := config.Annotations[key]; !ok {
				config.Annotations[key] = value
			}
		}
		if !f.containers {
			if len(r.GetMounts())+len(r.GetDevices())+len(r.GetCdiDevices()) > 0 {
				k.event(pod, corev1.EventTypeWarning, "DevicesNotInjected",
					"Container %s runs as a process: it has the machine's own device files, and only the environment variables of its device plugin",
					config.GetMetadata().GetName())
			}
			continue
		}
		for _, m := range r.GetMounts() {
			if !slices.ContainsFunc(config.Mounts, func(o *runtimeapi.Mount) bool { return o.ContainerPath == m.GetContainerPath() }) {
				config.Mounts = append(config.Mounts, &runtimeapi.Mount{ContainerPath: m.GetContainerPath(), HostPath: m.GetHostPath(), Readonly: m.GetReadOnly()})
			}
		}
		for _, d := range r.GetDevices() {
			if !slices.ContainsFunc(config.Devices, func(o *runtimeapi.Device) bool { return o.ContainerPath == d.GetContainerPath() }) {
				config.Devices = append(config.Devices, &runtimeapi.Device{ContainerPath: d.GetContainerPath(), HostPath: d.GetHostPath(), Permissions: d.GetPermissions()})
			}
		}
		for _, d := range r.GetCdiDevices() {
			if !slices.ContainsFunc(config.CDIDevices, func(o *runtimeapi.CDIDevice) bool { return o.Name == d.GetName() }) {
				config.CDIDevices = append(config.CDIDevices, &runtimeapi.CDIDevice{Name: d.GetName()})
			}
		}
	}
}

// deviceHealth returns the allocatedResourcesStatus of a pod's containers.
func (k *Kubelet) deviceHealth(pod *corev1.Pod) map[string][]corev1.ResourceStatus {
	var out map[string][]corev1.ResourceStatus
	for container, resources := range k.devicePlugins.Devices(pod.UID) {
		for _, name := range slices.Sorted(maps.Keys(resources)) {
			st := corev1.ResourceStatus{Name: name}
			for _, d := range resources[name] {
				st.Resources = append(st.Resources, corev1.ResourceHealth{ResourceID: corev1.ResourceID(d.ID), Health: d.Health})
			}
			if out == nil {
				out = map[string][]corev1.ResourceStatus{}
			}
			out[container] = append(out[container], st)
		}
	}
	return out
}
