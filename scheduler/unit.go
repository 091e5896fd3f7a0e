package scheduler

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// Unit is what is placed. It is immutable.
type Unit struct {
	Object   kind.Instance // the object itself
	Pod      *corev1.Pod   // its needs in a pod's terms; for pods the object itself
	Requests Resources     // what it asks for, but for what an Answerer answers for

	// AntiAffinity are the terms by which it keeps others out of its domains wherever it is placed: the required ones of its pod.
	AntiAffinity []AffinityTerm

	// Preferences are the terms by which others are preferred in its domains once it is placed, or elsewhere: the other ones of its pod.
	Preferences []WeightedTerm

	Traits // from Workload.ReadUnit

	// Tried means that a caller, such as [Scheduler.Explain], only asks where the unit would go. It may be among a target's Units already.
	Tried bool

	key       unitKey
	gang      gang
	rank      func() *int32 // the priority that it has by its gang; nil: it has none
	namespace *namespace    // nil: it has no labels

	// What rules about other units look at, so that most need not be looked at: a few bits for the labels and the first bit, and a hash of all; see Alike.
	marks, alike uint64
}

// Key is the unit's namespace and name. Units of different kinds can have the same key.
func (u *Unit) Key() controller.Key { return u.key.Key }

// Kind is the Units of the [Workload] that the unit belongs to.
func (u *Unit) Kind() *kind.Kind {
	if u.key.kind == nil {
		return kind.Pod.Kind()
	}
	return u.key.kind.Units
}

// Evictable reports whether the unit's [Workload] has an Evict, and it is not Busy. A [Preemptor] must choose no other unit as a victim.
func (u *Unit) Evictable() bool { return u.hasEvict() && !u.Busy }

func (u *Unit) hasEvict() bool { return u.key.kind == nil || u.key.kind.Evict != nil }

// stopping reports whether the unit has been deleted or asked to leave its target.
func (u *Unit) stopping() bool {
	return u.Pod.DeletionTimestamp != nil || u.Object.GetDeletionTimestamp() != nil
}

// Alike says whether the rules of other units can't tell two units on a target apart: by namespace, labels, controller, terms of affinity, and whether they
// are being deleted. It may say false of some that are.
func (u *Unit) Alike(other *Unit) bool { return u.alike == other.alike && u.alike != 0 }

func newUnit(obj kind.Instance, pod *corev1.Pod) *Unit {
	u := &Unit{Object: obj, Pod: pod, Requests: requestsOf(pod), key: unitKey{Key: controller.KeyOf(obj)}}
	u.readTerms()
	u.marks = 1
	u.alike = mix(xxhash.Sum64String(pod.Namespace), xxhash.Sum64String(string(u.owner())))
	if u.stopping() {
		u.alike++
	}
	var all uint64 // in whatever order
	for key, value := range pod.Labels {
		u.marks |= markOf(key, value)
		all += mix(xxhash.Sum64String(key), xxhash.Sum64String(value))
	}
	u.alike = mix(u.alike, all)
	for i := range u.AntiAffinity {
		u.alike = mix(u.alike, u.AntiAffinity[i].id)
	}
	for i := range u.Preferences {
		u.alike = mix(mix(u.alike, u.Preferences[i].id), uint64(u.Preferences[i].Weight))
	}
	return u
}

// mix makes one hash of two, in their order.
func mix(a, b uint64) uint64 {
	high, low := bits.Mul64(a^0x9e3779b97f4a7c15, b^0xd1b54a32d192ed03)
	return high ^ low + a
}

func (u *Unit) readTerms() {
	pod := u.Pod
	if pod.Spec.Affinity == nil {
		return
	}
	prefer := func(term *corev1.PodAffinityTerm, weight int64) {
		u.Preferences = append(u.Preferences, WeightedTerm{placedTerm(pod, term, false), weight})
	}
	if a := pod.Spec.Affinity.PodAffinity; a != nil {
		for i := range a.RequiredDuringSchedulingIgnoredDuringExecution {
			prefer(&a.RequiredDuringSchedulingIgnoredDuringExecution[i], requiredWeight)
		}
		for i := range a.PreferredDuringSchedulingIgnoredDuringExecution {
			prefer(&a.PreferredDuringSchedulingIgnoredDuringExecution[i].PodAffinityTerm, int64(a.PreferredDuringSchedulingIgnoredDuringExecution[i].Weight))
		}
	}
	if a := pod.Spec.Affinity.PodAntiAffinity; a != nil {
		for i := range a.RequiredDuringSchedulingIgnoredDuringExecution {
			u.AntiAffinity = append(u.AntiAffinity, placedTerm(pod, &a.RequiredDuringSchedulingIgnoredDuringExecution[i], true))
		}
		for i := range a.PreferredDuringSchedulingIgnoredDuringExecution {
			prefer(&a.PreferredDuringSchedulingIgnoredDuringExecution[i].PodAffinityTerm, -int64(a.PreferredDuringSchedulingIgnoredDuringExecution[i].Weight))
		}
	}
}

// owner is the controller of the unit; empty: it has none.
func (u *Unit) owner() types.UID {
	if o := metav1.GetControllerOfNoCopy(u.Object); o != nil {
		return o.UID
	}
	return ""
}

// Priority says how important the unit is: what its gang or else its pod says, or 0.
func (u *Unit) Priority() int32 {
	if u.rank != nil {
		if p := u.rank(); p != nil {
			return *p
		}
	}
	if u.Pod.Spec.Priority == nil {
		return 0
	}
	return *u.Pod.Spec.Priority
}

// target is where the unit is bound; empty means that it still waits.
func (u *Unit) target() string { return u.Pod.Spec.NodeName }

// finished units hold nothing any more.
func (u *Unit) finished() bool {
	return controller.PodEnded(u.Pod)
}

// Resources is an amount of each resource: CPU in thousandths of a core, memory and storage in bytes, others in their
// own unit.
type Resources struct {
	MilliCPU         int64
	Memory           int64
	EphemeralStorage int64
	Pods             int64
	Others           map[corev1.ResourceName]int64 // extended resources; read-only
}

// dropNegative sets negative amounts, which would add to a target's capacity, to 0. It returns the first of their names, or "".
func (r *Resources) dropNegative() (first corev1.ResourceName) {
	nonNegative := func(name corev1.ResourceName, n int64) int64 {
		if n < 0 && (first == "" || name < first) {
			first = name
		}
		return max(n, 0)
	}
	r.MilliCPU = nonNegative(corev1.ResourceCPU, r.MilliCPU)
	r.Memory = nonNegative(corev1.ResourceMemory, r.Memory)
	r.EphemeralStorage = nonNegative(corev1.ResourceEphemeralStorage, r.EphemeralStorage)
	for name, n := range r.Others {
		r.Others[name] = nonNegative(name, n)
	}
	return first
}

// ResourcesOf reads a resource list.
func ResourcesOf(list corev1.ResourceList) Resources {
	var r Resources
	for name, q := range list {
		switch name {
		case corev1.ResourceCPU:
			r.MilliCPU = q.MilliValue()
		case corev1.ResourceMemory:
			r.Memory = q.Value()
		case corev1.ResourceEphemeralStorage:
			r.EphemeralStorage = q.Value()
		case corev1.ResourcePods:
			r.Pods = q.Value()
		default:
			if r.Others == nil {
				r.Others = make(map[corev1.ResourceName]int64)
			}
			r.Others[name] = q.Value()
		}
	}
	return r
}

// requestsOf is what a pod needs at its largest; see podresources.Requests. While it is resized,
// that is what it had or what it will have, whichever is more.
func requestsOf(pod *corev1.Pod) Resources {
	r := ResourcesOf(podresources.Requests(resized(pod)))
	r.Pods = 1
	return r
}

// resized is the spec of a pod with what its containers hold at present, where that is more than they ask for, or where its node can't give what
// they ask for. Source: KEP-1287.
func resized(pod *corev1.Pod) *corev1.PodSpec {
	if len(pod.Status.ContainerStatuses) == 0 && len(pod.Status.InitContainerStatuses) == 0 {
		return &pod.Spec
	}
	infeasible := slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodResizePending && c.Reason == corev1.PodReasonInfeasible
	})
	spec := pod.Spec
	spec.Containers = held(spec.Containers, pod.Status.ContainerStatuses, infeasible)
	spec.InitContainers = held(spec.InitContainers, pod.Status.InitContainerStatuses, infeasible)
	return &spec
}

// held are containers with the requests that count. It copies them only if one differs.
func held(containers []corev1.Container, statuses []corev1.ContainerStatus, infeasible bool) []corev1.Container {
	copied := false
	for i := range statuses {
		st := &statuses[i]
		at := slices.IndexFunc(containers, func(c corev1.Container) bool { return c.Name == st.Name })
		if at < 0 || st.Resources == nil {
			continue
		}
		asked, counts := containers[at].Resources.Requests, corev1.ResourceList{}
		if !infeasible {
			raise(counts, asked)
		}
		raise(counts, st.Resources.Requests)
		raise(counts, st.AllocatedResources)
		if maps.EqualFunc(asked, counts, func(a, b resource.Quantity) bool { return a.Cmp(b) == 0 }) {
			continue
		}
		if !copied {
			containers, copied = slices.Clone(containers), true
		}
		containers[at].Resources.Requests = counts
	}
	return containers
}

func raise(amounts, to corev1.ResourceList) {
	for name, q := range to {
		if has, ok := amounts[name]; !ok || has.Cmp(q) < 0 {
			amounts[name] = q
		}
	}
}

func (r Resources) plus(o Resources) Resources {
	return r.merge(o, func(a, b int64) int64 { return a + b })
}

func (r Resources) minus(o Resources) Resources {
	return r.merge(o, func(a, b int64) int64 { return a - b })
}

func (r Resources) merge(o Resources, f func(a, b int64) int64) Resources {
	out := Resources{
		MilliCPU:         f(r.MilliCPU, o.MilliCPU),
		Memory:           f(r.Memory, o.Memory),
		EphemeralStorage: f(r.EphemeralStorage, o.EphemeralStorage),
		Pods:             f(r.Pods, o.Pods),
		Others:           r.Others,
	}
	if len(o.Others) > 0 {
		out.Others = maps.Clone(r.Others)
		if out.Others == nil {
			out.Others = make(map[corev1.ResourceName]int64, len(o.Others))
		}
		for name, v := range o.Others {
			out.Others[name] = f(out.Others[name], v)
		}
	}
	return out
}
