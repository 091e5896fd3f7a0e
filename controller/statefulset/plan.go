package statefulset

import (
	"cmp"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// maxMissing is how many missing pods one plan covers at least. The rest wait for a later plan, so that memory does not grow with spec.replicas.
const maxMissing = 500

// decision is what a reconcile does.
type decision struct {
	create []pod
	remove []*corev1.Pod // to be made again
	retire []*corev1.Pod // deleted for good
	status appsv1.StatefulSetStatus
	again  time.Duration // until something changes by itself; 0: nothing will
}

// pod is one to be made.
type pod struct {
	ordinal  int
	revision string
}

// member is a set's pod at an ordinal.
type member struct {
	ordinal int
	pod     *corev1.Pod // nil: there is none

	available, going, ended bool
}

// planner decides about one set.
type planner struct {
	set              *appsv1.StatefulSet
	current, updated string // names of revisions
	ordered          bool
	start, replicas  int
	minReady         time.Duration
	now              elapsed.Instant
	decision
}

// ordinalOf is the number at the end of a pod's name, or -1.
func ordinalOf(set *appsv1.StatefulSet, p *corev1.Pod) int { return rollout.Ordinal(set.Name, p.Name) }

// ordinalRange returns the first ordinal of a set and the number of its replicas.
func ordinalRange(set *appsv1.StatefulSet) (start, replicas int) {
	replicas = 1
	if set.Spec.Replicas != nil {
		replicas = int(*set.Spec.Replicas)
	}
	if set.Spec.Ordinals != nil {
		start = int(set.Spec.Ordinals.Start)
	}
	return start, replicas
}

// plan decides. current is the revision that the set's pods had before an update, updated the newest one.
func plan(set *appsv1.StatefulSet, pods []*corev1.Pod, current, updated string, now elapsed.Instant) decision {
	p := &planner{
		set: set, current: current, updated: updated, ordered: set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement,
		minReady: time.Duration(set.Spec.MinReadySeconds) * time.Second, now: now,
	}
	p.start, p.replicas = ordinalRange(set)
	wanted := make([]member, min(p.replicas, len(pods)+maxMissing))
	for i := range wanted {
		wanted[i].ordinal = p.start + i
	}
	var beyond []member  // wanted pods with higher ordinals
	var surplus []member // the last first
	for _, one := range pods {
		n := ordinalOf(set, one)
		switch m := p.member(n, one); {
		case n < 0:
		case n >= p.start && n-p.start < len(wanted):
			wanted[n-p.start] = m
		case n >= p.start && n-p.start < p.replicas:
			beyond = append(beyond, m)
		default:
			surplus = append(surplus, m)
		}
	}
	slices.SortFunc(beyond, func(a, b member) int { return cmp.Compare(a.ordinal, b.ordinal) })
	wanted = append(wanted, beyond...)
	slices.SortFunc(surplus, func(a, b member) int { return cmp.Compare(b.ordinal, a.ordinal) })
	p.count(slices.Concat(wanted, surplus))
	if p.fill(wanted) && p.shrink(wanted, surplus) {
		p.roll(wanted)
	}
	return p.decision
}

func (p *planner) member(ordinal int, one *corev1.Pod) member {
	since, ready := controller.PodReady(one)
	var in time.Duration
	if ready {
		in = p.now.Left(since, p.minReady)
	}
	if in > 0 && (p.again == 0 || in < p.again) {
		p.again = in
	}
	return member{ordinal: ordinal, pod: one, available: ready && in == 0 && one.DeletionTimestamp == nil, going: one.DeletionTimestamp != nil, ended: controller.PodEnded(one)}
}

func revisionOf(one *corev1.Pod) string { return one.Labels[appsv1.ControllerRevisionHashLabelKey] }

// count is the status. Source: what kube-controller-manager counts.
func (p *planner) count(all []member) {
	s := *p.set.Status.DeepCopy()
	s.ObservedGeneration, s.CurrentRevision, s.UpdateRevision = p.set.Generation, p.current, p.updated
	s.Replicas, s.ReadyReplicas, s.AvailableReplicas, s.CurrentReplicas, s.UpdatedReplicas = 0, 0, 0, 0, 0
	for _, m := range all {
		if m.pod == nil {
			continue
		}
		s.Replicas++
		if _, ready := controller.PodReady(m.pod); ready && !m.ended {
			s.ReadyReplicas++
		}
		if m.available {
			s.AvailableReplicas++
		}
		if !m.going && revisionOf(m.pod) == p.current {
			s.CurrentReplicas++
		}
		if !m.going && revisionOf(m.pod) == p.updated {
			s.UpdatedReplicas++
		}
	}
	want := int32(p.replicas)
	if p.set.Spec.UpdateStrategy.Type == appsv1.RollingUpdateStatefulSetStrategyType && s.UpdatedReplicas == want && s.ReadyReplicas == want && s.Replicas == want {
		s.CurrentRevision, s.CurrentReplicas = s.UpdateRevision, s.UpdatedReplicas // the update is complete
	}
	p.status = s
}

// partition is the first ordinal that an update reaches.
func (p *planner) partition() int {
	if r := p.set.Spec.UpdateStrategy.RollingUpdate; r != nil && r.Partition != nil {
		return p.start + int(*r.Partition)
	}
	return p.start
}

// fill makes the pods that are missing. It is false when those that there are have to be waited for.
func (p *planner) fill(wanted []member) bool {
	for _, m := range wanted {
		switch {
		case m.pod == nil:
			revision := p.updated
			if p.set.Spec.UpdateStrategy.Type == appsv1.RollingUpdateStatefulSetStrategyType && m.ordinal < p.partition() {
				revision = p.current
			}
			p.create = append(p.create, pod{m.ordinal, revision})
		case m.ended && !m.going:
			p.remove = append(p.remove, m.pod)
		case m.available:
			continue
		}
		if p.ordered {
			return false
		}
	}
	return true
}

// shrink deletes the pods that are too many. It is false when there are some.
func (p *planner) shrink(wanted, surplus []member) bool {
	for i, m := range surplus {
		if m.going {
			if p.ordered {
				return false
			}
			continue
		}
		// In order, a pod that is not available is only in the way of those after it. One that has ended is in nobody's: it stays as it is.
		if p.ordered && slices.ContainsFunc(surplus[i+1:], func(before member) bool { return !before.available && !before.ended }) {
			return false
		}
		p.retire = append(p.retire, m.pod)
		if p.ordered {
			return false
		}
	}
	return len(surplus) == 0 || !p.ordered
}

// roll replaces pods of other revisions, the last first.
func (p *planner) roll(wanted []member) {
	u := p.set.Spec.UpdateStrategy
	if u.Type != appsv1.RollingUpdateStatefulSetStrategyType {
		return
	}
	budget := 1
	if u.RollingUpdate != nil && u.RollingUpdate.MaxUnavailable != nil {
		// kube-controller-manager rounds down, although the field's documentation says up.
		if n, err := intstr.GetScaledValueFromIntOrPercent(u.RollingUpdate.MaxUnavailable, p.replicas, false); err == nil {
			budget = max(n, 1)
		}
	}
	budget -= p.replicas - len(wanted) // missing pods beyond maxMissing
	for _, m := range wanted {
		if !m.available {
			budget--
		}
	}
	for _, m := range slices.Backward(wanted) {
		switch {
		case m.ordinal < p.partition():
			return
		case m.pod == nil, m.going, m.ended, revisionOf(m.pod) == p.updated:
		case !m.available: // nobody misses it
			p.remove = append(p.remove, m.pod)
		case budget > 0:
			budget--
			p.remove = append(p.remove, m.pod)
		}
	}
}
