package kubelet

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// enforceStorageLimits evicts the pods that use more ephemeral storage than their limits allow. Pods without such a limit are not measured.
func (k *Kubelet) enforceStorageLimits(ctx context.Context) {
	for _, w := range k.all() {
		pod, seen, _ := w.snapshot()
		exempt := !limitsStorage(pod) || essential(pod)
		if exempt || w.ending.Load() || !w.occupies() {
			continue
		}
		stats, err := k.containerUsage(ctx, pod)
		if err != nil {
			if ctx.Err() == nil {
				k.logger.Warn("measure the ephemeral storage of a pod", zap.String("pod", pod.Namespace+"/"+pod.Name), zap.Error(err))
			}
			return // the other pods would wait for the same runtime
		}
		used := map[string]int64{}
		for _, c := range seen.containers {
			if _, counted := used[c.Name]; !counted {
				logs, _ := k.logRoom(pod, c.Name)
				used[c.Name] = int64(logs)
			}
			if c.Live() {
				used[c.Name] += int64(stats[c.ID].GetWritableLayer().GetUsedBytes().GetValue())
			}
		}
		if signal, message := overStorageLimit(pod, used, k.scratch(pod, corev1.ResourceEphemeralStorage)); signal != "" {
			if w.evict(podstate.Failure{Reason: reasonEvicted, Message: message}, podstate.Eviction{Grace: evictedGrace, Release: true}) {
				k.pressure.countEviction(signal)
			}
		}
	}
}

func limitsStorage(pod *corev1.Pod) bool {
	has := func(c corev1.Container) bool { return !c.Resources.Limits.StorageEphemeral().IsZero() }
	return slices.ContainsFunc(pod.Spec.Containers, has) || slices.ContainsFunc(pod.Spec.InitContainers, has)
}

// overStorageLimit returns the signal and the message of a limit that a pod exceeds, or nothing. A container uses its writable layer and its logs; the
// pod uses those and its emptyDir volumes.
func overStorageLimit(pod *corev1.Pod, containers map[string]int64, volumes int64) (signal, message string) {
	total := volumes
	for _, used := range containers {
		total += used
	}
	limits := podstate.SumOf(pod, func(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Limits })
	podstate.AddTo(limits, pod.Spec.Overhead)
	if limit := limits.StorageEphemeral(); !limit.IsZero() && total > limit.Value() {
		return "ephemeralpodfs.limit", fmt.Sprintf("Pod ephemeral local storage usage exceeds the total limit of containers %s. ", limit)
	}
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		limit := c.Resources.Limits.StorageEphemeral()
		running := podstate.Sidecar(&c) ||
			slices.ContainsFunc(pod.Spec.Containers, func(o corev1.Container) bool { return o.Name == c.Name })
		if running && !limit.IsZero() && containers[c.Name] > limit.Value() {
			return "ephemeralcontainerfs.limit", fmt.Sprintf("Container %s exceeded its local ephemeral storage limit %q. ", c.Name, limit)
		}
	}
	return "", ""
}

// containerUsage returns the statistics of a pod's containers by ID. A runtime that has none returns an empty map.
func (k *Kubelet) containerUsage(ctx context.Context, pod *corev1.Pod) (map[string]*runtimeapi.ContainerStats, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	list, err := k.runtime.ListContainerStats(ctx, &runtimeapi.ContainerStatsFilter{LabelSelector: map[string]string{labelPodUID: string(pod.UID)}})
	if err != nil && status.Code(err) != codes.Unimplemented {
		return nil, err
	}
	out := map[string]*runtimeapi.ContainerStats{}
	for _, s := range list {
		out[s.GetAttributes().GetId()] = s
	}
	return out, nil
}
