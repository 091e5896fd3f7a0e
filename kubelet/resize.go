package kubelet

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// setResources tells the runtime of a container's resources.
func (k *Kubelet) setResources(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, id string) error {
	ctx, cancel := context.WithTimeout(ctx, k.config.RuntimeTimeout)
	defer cancel()
	if err := k.checkMemoryUsage(ctx, pod, spec, id); err != nil {
		return &podstate.StepError{Reason: podstate.ReasonResize, Err: err}
	}
	tighten, err := k.loosen(ctx, pod)
	if err == nil {
		err = errors.Join(k.runtime.UpdateContainerResources(ctx, id, &runtimeapi.ContainerResources{Linux: k.runtimeResources(pod, spec)}), tighten())
	}
	if err != nil {
		return &podstate.StepError{Reason: podstate.ReasonResize, Err: err}
	}
	k.warnUnenforced(ctx, pod, spec, id)
	k.event(pod, corev1.EventTypeNormal, "ResizeCompleted", "Resized container %s", spec.Name)
	return nil
}

// checkMemoryUsage rejects a resize after which the kernel would kill a process of the container or of its pod.
func (k *Kubelet) checkMemoryUsage(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, id string) error {
	own, all := containerResources(pod, spec, nil, nil).MemoryLimitInBytes, limitsOf(pod, 0, "").memory
	if (!k.remote && !k.runsProcesses()) || own == 0 {
		return nil
	}
	stats, err := k.containerUsage(ctx, pod)
	if err != nil {
		return fmt.Errorf("read the pod's memory usage: %w", err)
	}
	var total int64
	for _, s := range stats {
		total += int64(s.GetMemory().GetWorkingSetBytes().GetValue())
	}
	if used := int64(stats[id].GetMemory().GetWorkingSetBytes().GetValue()); used > own {
		return fmt.Errorf("cannot decrease memory limits: attempting to set container %q memory limit (%d) below current usage (%d)", spec.Name, own, used)
	}
	if all > 0 && total > all {
		return fmt.Errorf("cannot decrease memory limits: attempting to set pod memory limit (%d) below current usage (%d)", all, total)
	}
	return nil
}
