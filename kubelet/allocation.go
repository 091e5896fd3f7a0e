package kubelet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// allocation is the CPU and memory that the node has set aside for a pod. It is immutable, and replaced with Kubelet.allocating held.
type allocation struct {
	granted *corev1.Pod      // the version of the pod whose resources its containers get
	wanted  *corev1.Pod      // a later version whose resize is pending; nil if there is none
	pending podstate.Failure // why the resize is pending
	since   time.Time
}

// allocationOf returns the allocation of a pod that is new to this kubelet. A pod that an earlier kubelet started keeps the resources in
// its status, and any further resize is decided once all pods are known.
func allocationOf(pod *corev1.Pod) *allocation {
	had := withResources(pod, pod.Status.Resources, func(c *corev1.Container) *corev1.ResourceRequirements {
		if st := podstate.StatusOf(&pod.Status, c.Name); st != nil {
			return st.Resources
		}
		return nil
	})
	if pod.Status.StartTime == nil || !grows(had, pod) {
		return &allocation{granted: pod}
	}
	pending := podstate.Failure{Reason: corev1.PodReasonDeferred, Message: "The kubelet is starting"}
	a := &allocation{granted: had, wanted: pod, pending: pending, since: time.Now()}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodResizePending {
			a.pending, a.since = podstate.Failure{Reason: c.Reason, Message: c.Message}, c.LastTransitionTime.Time
		}
	}
	return a
}

// apply returns the pod with the granted resources.
func (a *allocation) apply(pod *corev1.Pod) *corev1.Pod {
	if sameResources(pod, a.granted) {
		return pod
	}
	return withResources(pod, a.granted.Spec.Resources, func(c *corev1.Container) *corev1.ResourceRequirements {
		if granted := podstate.ContainerNamed(a.granted, c.Name); granted != nil {
			return &granted.Resources
		}
		return nil
	})
}

// withResources returns a shallow copy of a pod with other requests and limits. Nil keeps those of the pod or container.
func withResources(pod *corev1.Pod, own *corev1.ResourceRequirements, of func(*corev1.Container) *corev1.ResourceRequirements) *corev1.Pod {
	out := *pod
	out.Spec.Resources = cmp.Or(own, pod.Spec.Resources)
	out.Spec.InitContainers, out.Spec.Containers = slices.Clone(pod.Spec.InitContainers), slices.Clone(pod.Spec.Containers)
	for _, list := range [][]corev1.Container{out.Spec.InitContainers, out.Spec.Containers} {
		for i := range list {
			if r := of(&list[i]); r != nil {
				list[i].Resources.Requests, list[i].Resources.Limits = r.Requests, r.Limits
			}
		}
	}
	return &out
}

func sameResources(a, b *corev1.Pod) bool {
	list := func(x, y corev1.ResourceList) bool {
		return len(x) == len(y) && (len(x) == 0 || equality.Semantic.DeepEqual(x, y))
	}
	same := func(x, y *corev1.ResourceRequirements) bool {
		return x == y || (x != nil && y != nil && list(x.Requests, y.Requests) && list(x.Limits, y.Limits))
	}
	containers := func(x, y corev1.Container) bool { return same(&x.Resources, &y.Resources) }
	return a == b || (same(a.Spec.Resources, b.Spec.Resources) &&
		slices.EqualFunc(a.Spec.Containers, b.Spec.Containers, containers) &&
		slices.EqualFunc(a.Spec.InitContainers, b.Spec.InitContainers, containers))
}

// grows reports whether a resize requests more of anything.
func grows(from, to *corev1.Pod) bool {
	had := podstate.Requests(from)
	for name, q := range podstate.Requests(to) {
		if q.Cmp(had[name]) > 0 {
			return true
		}
	}
	return false
}

// occupants returns the workers of the pods that hold resources, and those pods with their granted resources.
func (k *Kubelet) occupants() (workers []*worker, pods []*corev1.Pod) {
	for _, w := range k.all() {
		w.mu.Lock()
		out := w.gone || w.failed != nil || podstate.Terminal(&w.pod.Status) ||
			(podstate.IsStatic(w.pod) && w.latest != nil && podstate.Terminal(w.latest))
		w.mu.Unlock()
		if !out {
			workers, pods = append(workers, w), append(pods, w.allocation.Load().granted)
		}
	}
	return workers, pods
}

// reallocate records a new version of a worker's pod before the worker sees it. A resize is granted if it fits.
func (k *Kubelet) reallocate(w *worker, pod *corev1.Pod) {
	k.allocating.Lock()
	defer k.allocating.Unlock()
	old := w.allocation.Load()
	switch {
	case sameResources(pod, old.granted):
		w.allocation.Store(&allocation{granted: pod})
	case old.wanted != nil && sameResources(pod, old.wanted):
		w.allocation.Store(&allocation{old.granted, pod, old.pending, old.since})
	default:
		k.decideResize(w, &allocation{granted: old.granted, wanted: pod, since: time.Now()})
	}
}

// decideResize grants a.wanted or leaves it pending, and reports which. The caller holds k.allocating.
func (k *Kubelet) decideResize(w *worker, a *allocation) bool {
	workers, others := k.occupants()
	if i := slices.Index(workers, w); i >= 0 {
		others = slices.Delete(others, i, i+1)
	}
	f := resizeFits(a.granted, a.wanted, others, k.allocatable)
	next := &allocation{granted: a.wanted}
	if f != nil {
		next = &allocation{a.granted, a.wanted, *f, a.since}
		k.resizesPending.Store(true)
	}
	if old := w.allocation.Swap(next); f == nil || old.pending != *f {
		rungroup.Notify(w.wake)
	}
	if f != nil && a.pending.Reason != f.Reason {
		k.event(a.wanted, corev1.EventTypeWarning, "Resize"+f.Reason, "%s", f.Message)
	}
	return f == nil
}

// resizeFits returns why a resize has to wait, or nil. Only the requests that grow count, so that a pod on an overcommitted node can shrink.
func resizeFits(from, to *corev1.Pod, others []*corev1.Pod, allocatable corev1.ResourceList) *podstate.Failure {
	had, wants, used := podstate.Requests(from), podstate.Requests(to), totalRequests(others)
	var deferred *podstate.Failure
	for _, name := range slices.Sorted(maps.Keys(wants)) {
		asked, most, total := wants[name], allocatable[name], used[name].DeepCopy()
		total.Add(asked)
		switch {
		case asked.Cmp(had[name]) <= 0:
		case asked.Cmp(most) > 0:
			return &podstate.Failure{
				Reason:  corev1.PodReasonInfeasible,
				Message: fmt.Sprintf("Node didn't have enough capacity: %s, requested: %s, capacity: %s", name, &asked, &most),
			}
		case total.Cmp(most) > 0 && deferred == nil:
			deferred = &podstate.Failure{Reason: corev1.PodReasonDeferred, Message: notEnough(name, asked, used[name], most)}
		}
	}
	return deferred
}

// retryResizes grants the pending resizes that fit now: by priority, then Guaranteed pods, then the oldest.
func (k *Kubelet) retryResizes() {
	if !k.resizesPending.Load() || !k.synced() {
		return
	}
	k.allocating.Lock()
	defer k.allocating.Unlock()
	for granted := true; granted; { // a granted resize may free another resource
		granted = false
		k.resizesPending.Store(false)
		workers, _ := k.occupants()
		workers = slices.DeleteFunc(workers, func(w *worker) bool { return w.allocation.Load().wanted == nil })
		slices.SortFunc(workers, func(x, y *worker) int {
			a, b := x.allocation.Load(), y.allocation.Load()
			return cmp.Or(cmp.Compare(priorityOf(b.wanted), priorityOf(a.wanted)), cmp.Compare(qosRank(b.wanted), qosRank(a.wanted)), a.since.Compare(b.since))
		})
		for _, w := range workers {
			granted = k.decideResize(w, w.allocation.Load()) || granted
		}
	}
}

// applyAllocation limits a pod's desired resources to those that the node has granted.
func (w *worker) applyAllocation(d *podstate.Desired) {
	a := w.allocation.Load()
	d.Pod = a.apply(d.Pod)
	if a.wanted != nil {
		d.ResizePending = &a.pending
		w.kubelet.resizesPending.Store(true) // allocationOf could not set it
	}
	if w.sizedFor != nil && !sameResources(w.sizedFor, d.Pod) { // another resize does not wait for the back-off of the last
		maps.DeleteFunc(w.observed.Retries, func(_ string, r podstate.Retry) bool { return r.Reason == podstate.ReasonResize })
	}
	w.sizedFor = d.Pod
	d.Devices = w.kubelet.deviceHealth(d.Pod)
}
