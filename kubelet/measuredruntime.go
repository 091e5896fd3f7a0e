package kubelet

import (
	"context"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// measuredRuntime counts and times the calls that manage pods and images. Optional interfaces other than Streamer are
// hidden by it: assert them in New.
type measuredRuntime struct {
	kruntime.Runtime
	metrics *instruments
}

func measure(rt kruntime.Runtime, m *instruments) kruntime.Runtime {
	if streamer, ok := rt.(kruntime.Streamer); ok {
		return struct {
			measuredRuntime
			kruntime.Streamer
		}{measuredRuntime{rt, m}, streamer}
	}
	return measuredRuntime{rt, m}
}

func (r measuredRuntime) record(operation string, start time.Time, err *error) {
	r.metrics.operations.WithLabelValues(operation).Inc()
	r.metrics.operationSeconds.WithLabelValues(operation).Observe(time.Since(start).Seconds())
	if *err != nil {
		r.metrics.operationErrors.WithLabelValues(operation).Inc()
	}
}

// Version implements runtime.Runtime.
func (r measuredRuntime) Version(ctx context.Context, apiVersion string) (_ *runtimeapi.VersionResponse, err error) {
	defer r.record("version", time.Now(), &err)
	return r.Runtime.Version(ctx, apiVersion)
}

// Status implements runtime.Runtime.
func (r measuredRuntime) Status(ctx context.Context, verbose bool) (_ *runtimeapi.StatusResponse, err error) {
	defer r.record("status", time.Now(), &err)
	return r.Runtime.Status(ctx, verbose)
}

// RunPodSandbox implements runtime.Runtime.
func (r measuredRuntime) RunPodSandbox(ctx context.Context, config *runtimeapi.PodSandboxConfig, handler string) (_ string, err error) {
	defer r.record("run_podsandbox", time.Now(), &err)
	return r.Runtime.RunPodSandbox(ctx, config, handler)
}

// StopPodSandbox implements runtime.Runtime.
func (r measuredRuntime) StopPodSandbox(ctx context.Context, id string) (err error) {
	defer r.record("stop_podsandbox", time.Now(), &err)
	return r.Runtime.StopPodSandbox(ctx, id)
}

// RemovePodSandbox implements runtime.Runtime.
func (r measuredRuntime) RemovePodSandbox(ctx context.Context, id string) (err error) {
	defer r.record("remove_podsandbox", time.Now(), &err)
	return r.Runtime.RemovePodSandbox(ctx, id)
}

// PodSandboxStatus implements runtime.Runtime.
func (r measuredRuntime) PodSandboxStatus(ctx context.Context, id string, verbose bool) (_ *runtimeapi.PodSandboxStatusResponse, err error) {
	defer r.record("podsandbox_status", time.Now(), &err)
	return r.Runtime.PodSandboxStatus(ctx, id, verbose)
}

// ListPodSandbox implements runtime.Runtime.
func (r measuredRuntime) ListPodSandbox(ctx context.Context, filter *runtimeapi.PodSandboxFilter) (_ []*runtimeapi.PodSandbox, err error) {
	defer r.record("list_podsandbox", time.Now(), &err)
	return r.Runtime.ListPodSandbox(ctx, filter)
}

// CreateContainer implements runtime.Runtime.
func (r measuredRuntime) CreateContainer(ctx context.Context, sandboxID string, config *runtimeapi.ContainerConfig, sandbox *runtimeapi.PodSandboxConfig) (_ string, err error) {
	defer r.record("create_container", time.Now(), &err)
	return r.Runtime.CreateContainer(ctx, sandboxID, config, sandbox)
}

// StartContainer implements runtime.Runtime.
func (r measuredRuntime) StartContainer(ctx context.Context, id string) (err error) {
	defer r.record("start_container", time.Now(), &err)
	return r.Runtime.StartContainer(ctx, id)
}

// StopContainer implements runtime.Runtime.
func (r measuredRuntime) StopContainer(ctx context.Context, id string, timeout int64) (err error) {
	defer r.record("stop_container", time.Now(), &err)
	return r.Runtime.StopContainer(ctx, id, timeout)
}

// RemoveContainer implements runtime.Runtime.
func (r measuredRuntime) RemoveContainer(ctx context.Context, id string) (err error) {
	defer r.record("remove_container", time.Now(), &err)
	return r.Runtime.RemoveContainer(ctx, id)
}

// ContainerStatus implements runtime.Runtime.
func (r measuredRuntime) ContainerStatus(ctx context.Context, id string, verbose bool) (_ *runtimeapi.ContainerStatusResponse, err error) {
	defer r.record("container_status", time.Now(), &err)
	return r.Runtime.ContainerStatus(ctx, id, verbose)
}

// ListContainers implements runtime.Runtime.
func (r measuredRuntime) ListContainers(ctx context.Context, filter *runtimeapi.ContainerFilter) (_ []*runtimeapi.Container, err error) {
	defer r.record("list_containers", time.Now(), &err)
	return r.Runtime.ListContainers(ctx, filter)
}

// UpdateContainerResources implements runtime.Runtime.
func (r measuredRuntime) UpdateContainerResources(ctx context.Context, id string, resources *runtimeapi.ContainerResources) (err error) {
	defer r.record("update_container", time.Now(), &err)
	return r.Runtime.UpdateContainerResources(ctx, id, resources)
}

// ImageStatus implements runtime.Runtime.
func (r measuredRuntime) ImageStatus(ctx context.Context, image *runtimeapi.ImageSpec, verbose bool) (_ *runtimeapi.ImageStatusResponse, err error) {
	defer r.record("image_status", time.Now(), &err)
	return r.Runtime.ImageStatus(ctx, image, verbose)
}

// PullImage implements runtime.Runtime.
func (r measuredRuntime) PullImage(ctx context.Context, image *runtimeapi.ImageSpec, auth *runtimeapi.AuthConfig, sandbox *runtimeapi.PodSandboxConfig) (_ string, err error) {
	defer r.record("pull_image", time.Now(), &err)
	return r.Runtime.PullImage(ctx, image, auth, sandbox)
}

// RemoveImage implements runtime.Runtime.
func (r measuredRuntime) RemoveImage(ctx context.Context, image *runtimeapi.ImageSpec) (err error) {
	defer r.record("remove_image", time.Now(), &err)
	return r.Runtime.RemoveImage(ctx, image)
}
