package podstate

import (
	"hash/fnv"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// ReasonResize is the reason of a resize that failed.
const ReasonResize = "ResizeError"

// ResourcesHash returns a hash of the CPU and memory of a container, and of the pod-level resources if there are any. These may change
// while it runs.
func ResourcesHash(pod *corev1.Pod, c *corev1.Container) string {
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

// sized returns the ResourcesHash of a running container's current resources, or "" if they are unknown.
func (o *Observed) sized(c *Container) string {
	if hash, ok := o.Sizes[c.ID]; ok {
		return hash
	}
	return c.Size
}

// outdated reports whether a container has resources that differ from its spec.
func (o *Observed) outdated(pod *corev1.Pod, spec *corev1.Container, c *Container) bool {
	had := o.sized(c)
	return had != "" && had != ResourcesHash(pod, spec)
}

// resizing reports whether a running container is still to be resized. Clients treat an up-to-date observedGeneration without the condition
// PodResizeInProgress as a finished resize.
func (o *Observed) resizing(pod *corev1.Pod) bool {
	for _, specs := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range specs {
			if c := o.Latest(specs[i].Name); c != nil && c.State == StateRunning && o.outdated(pod, &specs[i], c) {
				return true
			}
		}
	}
	return false
}

// resize returns the action that applies the resources in the pod's spec to a running container, if they differ. A change that its resize
// policy does not allow in place restarts it.
func (m *Machine) resize(d *Desired, o *Observed, c *Container, spec *corev1.Container, now time.Time) (Action, bool) {
	if c.State != StateRunning || !o.outdated(d.Pod, spec, c) {
		return Action{}, false
	}
	old := &corev1.ResourceRequirements{}
	if st := StatusOf(&d.Pod.Status, c.Name); st != nil && st.Resources != nil {
		old = st.Resources
	}
	for _, p := range spec.ResizePolicy {
		if p.RestartPolicy == corev1.RestartContainer && changed(old, &spec.Resources, p.ResourceName) {
			return gated(o, StepStop, now, Action{Verb: ActStop, Stops: []Stop{{
				Container: *c, Grace: Grace(d.Pod), Reason: "Killing", Message: "Container " + c.Name + " resize requires restart", Replace: true,
			}}}), true
		}
	}
	return gated(o, c.Name, now, Action{Verb: ActResize, Container: spec, IDs: []string{c.ID}}), true
}

func changed(a, b *corev1.ResourceRequirements, name corev1.ResourceName) bool {
	differ := func(x, y corev1.ResourceList) bool { return x.Name(name, "").Cmp(*y.Name(name, "")) != 0 }
	return differ(a.Requests, b.Requests) || differ(a.Limits, b.Limits)
}

// resizeStatus sets the conditions of a resize, and the pod-level resources.
func (in *StatusInput) resizeStatus(st *corev1.PodStatus, now time.Time) {
	d, o := in.Desired, in.Observed
	active := !Terminal(st) && !d.Terminating()
	set := func(kind corev1.PodConditionType, f *Failure) {
		if active && f != nil {
			setCondition(st, kind, true, f.Reason, f.Message, d.Pod.Generation, now)
		} else {
			st.Conditions = slices.DeleteFunc(st.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind })
		}
	}
	var progress *Failure
	if active && o.resizing(d.Pod) {
		progress = &Failure{}
		for _, c := range slices.Concat(d.Pod.Spec.InitContainers, d.Pod.Spec.Containers) {
			if r := o.Retries[c.Name]; r.Reason == ReasonResize {
				progress = &Failure{corev1.PodReasonError, r.Message}
			}
		}
	}
	set(corev1.PodResizeInProgress, progress)
	set(corev1.PodResizePending, d.ResizePending)
	if r := d.Pod.Spec.Resources; r != nil && active {
		st.AllocatedResources = Requests(d.Pod)
		if progress == nil {
			st.Resources = r
		}
	}
}

// resources sets the resources in a container's status: the actual ones, which match the spec once it is applied, and those that the node
// has allocated.
func (in *StatusInput) resources(st *corev1.ContainerStatus, spec *corev1.Container, c *Container, previous *corev1.ContainerStatus) {
	st.AllocatedResourcesStatus = in.Desired.Devices[spec.Name]
	if len(spec.Resources.Requests)+len(spec.Resources.Limits) == 0 && in.Desired.Pod.Spec.Resources == nil {
		return // with pod-level resources, the API server asks whether the node can change them
	}
	st.AllocatedResources = spec.Resources.Requests
	if !in.Observed.outdated(in.Desired.Pod, spec, c) {
		st.Resources = &corev1.ResourceRequirements{Requests: spec.Resources.Requests, Limits: spec.Resources.Limits}
	} else if previous != nil {
		st.Resources = previous.Resources
	}
}
