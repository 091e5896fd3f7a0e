package kubelet

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const reasonResize = "ResizeError"

// resourcesHash stands for the processors and the memory of a container and, if its pod has some for all, those: they may change while it runs.
func resourcesHash(pod *corev1.Pod, c *corev1.Container) string {
	lists := []corev1.ResourceList{c.Resources.Requests, c.Resources.Limits}
	if r := pod.Spec.Resources; r != nil {
		lists = append(lists, r.Requests, r.Limits)
	}
	h := fnv.New32a()
	for _, list := range lists {
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			q := list[name]
			_, _ = h.Write([]byte(q.String() + "\x00"))
		}
	}
	return strconv.FormatUint(uint64(h.Sum32()), 16)
}

// sized is what a running container has, as resourcesHash says it; empty when nobody knows.
func (o *observed) sized(c *container) string {
	if hash, ok := o.sizes[c.id]; ok {
		return hash
	}
	return c.size
}

// outdated reports whether a container has other resources than its spec asks for.
func (o *observed) outdated(pod *corev1.Pod, spec *corev1.Container, c *container) bool {
	had := o.sized(c)
	return had != "" && had != resourcesHash(pod, spec)
}

// resizing reports whether a running container is still to be resized. Clients take an up-to-date observedGeneration
// without the condition PodResizeInProgress for a finished resize.
func (o *observed) resizing(pod *corev1.Pod) bool {
	for _, specs := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range specs {
			if c := o.latest(specs[i].Name); c != nil && c.state == stateRunning && o.outdated(pod, &specs[i], c) {
				return true
			}
		}
	}
	return false
}

// resize is the step that gives a running container what its pod's spec says now, if it has something else. A change that its resize policy
// does not allow in place restarts it.
func (m *machine) resize(d *desired, o *observed, c *container, spec *corev1.Container, now time.Time) (action, bool) {
	if c.state != stateRunning || !o.outdated(d.pod, spec, c) {
		return action{}, false
	}
	old := &corev1.ResourceRequirements{}
	if st := statusOf(&d.pod.Status, c.name); st != nil && st.Resources != nil {
		old = st.Resources
	}
	for _, p := range spec.ResizePolicy {
		if p.RestartPolicy == corev1.RestartContainer && changed(old, &spec.Resources, p.ResourceName) {
			return gated(o, stepStop, now, action{verb: actStop, stops: []stop{{
				container: *c, grace: grace(d.pod), reason: "Killing", message: "Container " + c.name + " resize requires restart", replace: true,
			}}}), true
		}
	}
	return gated(o, c.name, now, action{verb: actResize, container: spec, ids: []string{c.id}}), true
}

func changed(a, b *corev1.ResourceRequirements, name corev1.ResourceName) bool {
	differ := func(x, y corev1.ResourceList) bool { return x.Name(name, "").Cmp(*y.Name(name, "")) != 0 }
	return differ(a.Requests, b.Requests) || differ(a.Limits, b.Limits)
}

// setResources tells the runtime of a container's resources.
func (k *Kubelet) setResources(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, id string) error {
	ctx, cancel := context.WithTimeout(ctx, k.config.RuntimeTimeout)
	defer cancel()
	if err := k.checkMemoryUsage(ctx, pod, spec, id); err != nil {
		return &stepError{reasonResize, err}
	}
	tighten, err := k.loosen(ctx, pod)
	if err == nil {
		err = errors.Join(k.runtime.UpdateContainerResources(ctx, id, &runtimeapi.ContainerResources{Linux: k.runtimeResources(pod, spec)}), tighten())
	}
	if err != nil {
		return &stepError{reasonResize, err}
	}
	k.event(pod, corev1.EventTypeNormal, "ResizeCompleted", "Resized container %s", spec.Name)
	return nil
}

// checkMemoryUsage rejects a resize after which the kernel would kill a process of the container or of its pod.
func (k *Kubelet) checkMemoryUsage(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, id string) error {
	own, all := containerResources(pod, spec, nil, nil).MemoryLimitInBytes, limitsOf(pod, 0, "").memory
	if !k.remote || own == 0 {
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

// resizeStatus sets the conditions of a resize, and the pod-level resources.
func (in *statusInput) resizeStatus(st *corev1.PodStatus, now time.Time) {
	d, o := in.desired, in.observed
	active := !terminal(st) && !d.terminating()
	set := func(kind corev1.PodConditionType, f *failure) {
		if active && f != nil {
			setCondition(st, kind, true, f.reason, f.message, d.pod.Generation, now)
		} else {
			st.Conditions = slices.DeleteFunc(st.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind })
		}
	}
	var progress *failure
	if active && o.resizing(d.pod) {
		progress = &failure{}
		for _, c := range slices.Concat(d.pod.Spec.InitContainers, d.pod.Spec.Containers) {
			if r := o.retries[c.Name]; r.reason == reasonResize {
				progress = &failure{corev1.PodReasonError, r.message}
			}
		}
	}
	set(corev1.PodResizeInProgress, progress)
	set(corev1.PodResizePending, d.resizePending)
	if r := d.pod.Spec.Resources; r != nil && active {
		st.AllocatedResources = requests(d.pod)
		if progress == nil {
			st.Resources = r
		}
	}
}

// resources sets those of a container's status: what it has, which is what the spec says once that is in force, and what the node has set aside for it.
func (in *statusInput) resources(st *corev1.ContainerStatus, spec *corev1.Container, c *container, previous *corev1.ContainerStatus) {
	st.AllocatedResourcesStatus = in.desired.devices[spec.Name]
	if len(spec.Resources.Requests)+len(spec.Resources.Limits) == 0 && in.desired.pod.Spec.Resources == nil {
		return // where there are some for all, the API server asks whether the node can change them
	}
	st.AllocatedResources = spec.Resources.Requests
	if !in.observed.outdated(in.desired.pod, spec, c) {
		st.Resources = &corev1.ResourceRequirements{Requests: spec.Resources.Requests, Limits: spec.Resources.Limits}
	} else if previous != nil {
		st.Resources = previous.Resources
	}
}
