package plugins

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/scheduler"
)

// FairShare gives free capacity to the namespace that has the smallest share of the cluster for its weight. A namespace's share is
// the largest fraction of any resource that its units request (Ghodsi et al., Dominant Resource Fairness, NSDI 2011).
//
// The map holds positive weights by namespace; other namespaces have 1. Priority comes before the share, and no unit is evicted
// for the sake of fairness. The map must not change while the scheduler runs.
type FairShare map[string]float64

// Name implements scheduler.Plugin.
func (FairShare) Name() string { return "FairShare" }

// Validate returns an error if a weight is not a positive number.
func (f FairShare) Validate() error {
	for _, namespace := range slices.Sorted(maps.Keys(f)) {
		if weight := f[namespace]; weight <= 0 || math.IsNaN(weight) || math.IsInf(weight, 0) {
			return fmt.Errorf("weight of namespace %q is %v: want a finite number above 0", namespace, weight)
		}
	}
	return nil
}

// Rank implements scheduler.Ranker.
func (f FairShare) Rank(namespace string, used, total scheduler.Resources) float64 {
	var share float64
	count := func(n, of int64) {
		if of > 0 {
			share = max(share, float64(n)/float64(of))
		}
	}
	count(used.MilliCPU, total.MilliCPU)
	count(used.Memory, total.Memory)
	count(used.EphemeralStorage, total.EphemeralStorage)
	count(used.Pods, total.Pods)
	for name, n := range used.Others {
		count(n, total.Others[name])
	}
	if weight := f[namespace]; weight > 0 {
		return share / weight
	}
	return share
}

// Quota limits what the placed units of a namespace may request in total. A unit that would exceed a limit waits, whereas a
// ResourceQuota rejects its creation, and it preempts only with [Quota.WithPreemption]. The resource "pods" counts units of any kind.
// Resources that a [scheduler.Answerer] answers for are not counted.
//
// The map holds the limits by namespace; other namespaces and resources are unlimited. It must not change while the scheduler runs.
type Quota map[string]corev1.ResourceList

// Name implements scheduler.Plugin.
func (Quota) Name() string { return "Quota" }

// Validate returns an error if a limit is negative, or is named as in a ResourceQuota ("requests.cpu") and so would never apply.
func (q Quota) Validate() error {
	for _, namespace := range slices.Sorted(maps.Keys(q)) {
		for _, name := range slices.Sorted(maps.Keys(q[namespace])) {
			if limit := q[namespace][name]; limit.Sign() < 0 {
				return fmt.Errorf("limit of %s in namespace %q is %s: want 0 or more", name, namespace, &limit)
			}
			if strings.HasPrefix(string(name), "requests.") || strings.HasPrefix(string(name), "limits.") {
				return fmt.Errorf("namespace %q has a limit of %s: want the name of a requested resource, such as cpu", namespace, name)
			}
		}
	}
	return nil
}

// Hold implements scheduler.Holder.
func (q Quota) Hold(u *scheduler.Unit, used scheduler.Resources) *scheduler.Verdict {
	namespace := u.Key().Namespace
	for _, name := range slices.Sorted(maps.Keys(q[namespace])) {
		limit, sum := q[namespace][name], amount(&u.Requests, name)
		if sum.IsZero() {
			continue
		}
		if sum.Add(amount(&used, name)); sum.Cmp(limit) > 0 {
			return scheduler.Reject("namespace %s would exceed its quota of %s %s", namespace, &limit, name)
		}
	}
	return nil
}

// Group implements scheduler.Grouper.
func (Quota) Group(u *scheduler.Unit) (scheduler.Grouping, bool) { return Resources{}.Group(u) }

// Requeue implements scheduler.Requeuer.
func (Quota) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	return e.Unit != nil && e.Unit.Key().Namespace == u.Key().Namespace && Resources{}.Requeue(u, e)
}

// WithPreemption returns the quota as a plugin that lets a held unit or gang evict units of lower priority from its own namespace, on any
// target. That happens only if the unit's own policy lets it preempt, and if it then gets both quota and a target. To free the target,
// it may evict units of other namespaces too, as it would without a quota.
//
// Each victim is needed, and no disruption budget is exceeded. Busy units are spared, and so are pods on an unreachable node. The
// scheduler needs [Preemption] as its only scheduler.Preemptor, and no scheduler.ReviewVictims plugin, such as an extender.
func (q Quota) WithPreemption() scheduler.Plugin { return preemptingQuota{q} }

type preemptingQuota struct{ Quota }

// AllowsPreemption is described at scheduler.Holder.
func (preemptingQuota) AllowsPreemption() {}

// Requeue implements scheduler.Requeuer. A taint can show that a node has become unreachable or is back, which changes the victims.
func (q preemptingQuota) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	sameKey := func(a, b corev1.Taint) bool { return a.Key == b.Key }
	if e.Kind == scheduler.TargetChanged && !slices.EqualFunc(e.Old.Node.Spec.Taints, e.New.Node.Spec.Taints, sameKey) {
		return true
	}
	return q.Quota.Requeue(u, e)
}

func amount(r *scheduler.Resources, name corev1.ResourceName) resource.Quantity {
	n := r.Others[name]
	switch name {
	case corev1.ResourceCPU:
		return *resource.NewMilliQuantity(r.MilliCPU, resource.DecimalSI)
	case corev1.ResourceMemory:
		n = r.Memory
	case corev1.ResourceEphemeralStorage:
		n = r.EphemeralStorage
	case corev1.ResourcePods:
		n = r.Pods
	}
	return *resource.NewQuantity(n, resource.DecimalSI)
}
