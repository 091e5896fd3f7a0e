package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// limitsOf returns a pod's own limits or, if each of its containers has one, their sum. Source: upstream's ResourceConfigForPod.
func limitsOf(pod *corev1.Pod, pids int64, driver string) cgroupLimits {
	applied := func(limits corev1.ResourceList) corev1.ResourceList {
		if driver == driverSystemd {
			return roundCPU(limits)
		}
		return limits
	}
	limits := podstate.SumOf(pod, func(r *corev1.ResourceRequirements) corev1.ResourceList { return applied(r.Limits) })
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		open := func(c corev1.Container) bool { return c.Resources.Limits.Name(name, "").IsZero() }
		own := pod.Spec.Resources != nil && !pod.Spec.Resources.Limits.Name(name, "").IsZero()
		if !own && (slices.ContainsFunc(pod.Spec.Containers, open) || slices.ContainsFunc(pod.Spec.InitContainers, open)) {
			delete(limits, name)
		} else if more, ok := pod.Spec.Overhead[name]; ok {
			podstate.AddTo(limits, corev1.ResourceList{name: more})
		}
	}
	out := cgroupLimits{shares: minimumShares, pids: pids}
	if r := linuxResources(podstate.Requests(pod), applied(limits)); r != nil {
		out.shares, out.quota, out.memory = r.CpuShares, r.CpuQuota, r.MemoryLimitInBytes
	}
	return out
}

// podCgroup returns the cgroup that holds all containers of a pod.
func (k *Kubelet) podCgroup(pod *corev1.Pod, driver string) *cgroup {
	if old := k.cgroups.legacy(driver, string(pod.UID)); len(old.dirs()) > 0 {
		return old
	}
	return k.cgroups.class(driver, pod.Status.QOSClass).child("pod" + string(pod.UID))
}

// confine creates a cgroup with a pod's limits, and has the runtime put its containers there. If the kubelet may not create one, the limits
// apply to each container separately.
func (k *Kubelet) confine(ctx context.Context, pod *corev1.Pod, f *features, config *runtimeapi.PodSandboxConfig) error {
	if f.driver == "" || !k.remote {
		return nil // the runtime's form of paths is unknown, or the containers are simulated
	}
	// StopPods and the next kubelet know of the cgroup by this directory.
	if err := files.MkdirAllUnsyncedIn(k.root, podDir(string(pod.UID)), 0o755); err != nil {
		return err
	}
	k.syncNodeCgroups(ctx, f.driver)
	g := k.podCgroup(pod, f.driver)
	if len(g.dirs()) == 0 {
		defer k.metrics.cgroupChanged("create", time.Now())
	}
	err := g.set(ctx, limitsOf(pod, k.config.PodPidsLimit, f.driver))
	switch {
	case err == nil, errors.Is(err, errBelowUsage): // a resize is waiting
		config.Linux.CgroupParent = g.path()
		return nil
	case f.driver == driverSystemd, errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.EROFS):
		k.logger.Warn("a pod has no cgroup of its own", zap.String("pod", pod.Namespace+"/"+pod.Name), zap.Error(err))
		return nil
	}
	return fmt.Errorf("cgroup of the pod: %w", err)
}

// loosen removes a pod's limits while those of its containers change, since the latter may not exceed them. It returns a function that
// restores them.
func (k *Kubelet) loosen(ctx context.Context, pod *corev1.Pod) (func() error, error) {
	f, err := k.features(ctx)
	if err != nil {
		return nil, err
	}
	g := k.podCgroup(pod, f.driver)
	if f.driver == "" || !k.remote || len(g.dirs()) == 0 {
		return func() error { return nil }, nil
	}
	limits := limitsOf(pod, k.config.PodPidsLimit, f.driver)
	tighten := func() error {
		defer k.metrics.cgroupChanged("update", time.Now())
		if err := g.set(ctx, limits); !errors.Is(err, syscall.EINVAL) { // in v1, a container with a higher limit has yet to be resized
			return err
		}
		return nil
	}
	return tighten, g.set(ctx, cgroupLimits{shares: limits.shares, pids: limits.pids})
}

// removePodCgroup removes a pod's cgroup once nothing runs in it. It may be in any class, and the runtime may have changed its driver since.
func (k *Kubelet) removePodCgroup(ctx context.Context, uid string) error {
	if !k.remote {
		return nil
	}
	defer k.metrics.cgroupChanged("destroy", time.Now())
	var errs []error
	for _, driver := range []string{driverCgroupfs, driverSystemd} {
		errs = append(errs, k.cgroups.legacy(driver, uid).remove(ctx))
		for _, class := range []corev1.PodQOSClass{corev1.PodQOSGuaranteed, corev1.PodQOSBurstable, corev1.PodQOSBestEffort} {
			errs = append(errs, k.cgroups.class(driver, class).child("pod"+uid).remove(ctx))
		}
	}
	return errors.Join(errs...)
}
