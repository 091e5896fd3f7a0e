package kubelet

import (
	"cmp"
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	reasonPreempting = "Preempting"
	preemptedPoll    = 200 * time.Millisecond
)

// admitResources returns why a new pod does not fit beside the others, or nil. For an essential pod it evicts others, if that makes it fit.
func (k *Kubelet) admitResources(pod *corev1.Pod) *podstate.Failure {
	k.allocating.Lock()
	defer k.allocating.Unlock()
	workers, others := k.occupants()
	allocatable := k.admissible()
	f := fit(slices.Concat([]*corev1.Pod{pod}, others), allocatable)
	if f == nil || !essential(pod) || portClash(pod, others) != nil {
		return f
	}
	victims := victimsFor(pod, others, allocatable)
	if victims == nil {
		return f
	}
	for _, v := range victims {
		why := podstate.Failure{Reason: reasonPreempting, Message: "Preempted in order to admit critical pod"}
		workers[slices.Index(others, v)].evict(why, podstate.Eviction{Grace: podstate.Grace(v), Disruption: true, Preemptor: pod.UID})
	}
	return nil
}

// victimsFor returns a minimal set of pods without which pod fits, or nil. It spares Guaranteed pods first, then Burstable ones, and within a class
// those of higher priority and then the larger.
func victimsFor(pod *corev1.Pod, others []*corev1.Pod, allocatable corev1.ResourceList) []*corev1.Pod {
	stay := []*corev1.Pod{pod}
	var candidates, victims []*corev1.Pod
	for _, p := range others {
		if !essential(p) || (!podstate.IsStatic(p) && priorityOf(p) < priorityOf(pod)) {
			candidates = append(candidates, p)
		} else {
			stay = append(stay, p)
		}
	}
	if fit(stay, allocatable) != nil {
		return nil
	}
	slices.SortFunc(candidates, func(a, b *corev1.Pod) int {
		x, y := podstate.Requests(a), podstate.Requests(b)
		return cmp.Or(cmp.Compare(qosRank(b), qosRank(a)), cmp.Compare(priorityOf(b), priorityOf(a)), y.Memory().Cmp(*x.Memory()), y.Cpu().Cmp(*x.Cpu()), cmp.Compare(a.UID, b.UID))
	})
	for _, p := range candidates {
		if stay = append(stay, p); fit(stay, allocatable) != nil {
			stay, victims = stay[:len(stay)-1], append(victims, p)
		}
	}
	return victims
}

// awaitPreempted waits until the containers of the pods that were evicted for pod have stopped.
func (k *Kubelet) awaitPreempted(ctx context.Context, pod *corev1.Pod) error {
	for essential(pod) && k.evicting(pod.UID) {
		if !rungroup.Sleep(ctx, preemptedPoll) {
			return ctx.Err()
		}
	}
	return nil
}

func priorityOf(pod *corev1.Pod) int32 {
	if pod.Spec.Priority == nil {
		return 0
	}
	return *pod.Spec.Priority
}

// qosRank orders the QoS classes from BestEffort to Guaranteed.
func qosRank(pod *corev1.Pod) int {
	return slices.Index([]corev1.PodQOSClass{corev1.PodQOSBestEffort, corev1.PodQOSBurstable, corev1.PodQOSGuaranteed}, pod.Status.QOSClass)
}
