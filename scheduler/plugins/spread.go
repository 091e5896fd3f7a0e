package plugins

import (
	"math"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
	"github.com/keelson-dev/keelson/scheduler"
)

// Spread evens pods out over nodes and zones, as their topologySpreadConstraints say. Pods without constraints that
// have a controller are spread over nodes and zones as a preference.
type Spread struct{}

// Name implements scheduler.Plugin.
func (Spread) Name() string { return "PodTopologySpread" }

// Requeue implements scheduler.Requeuer. Only pods of the same namespace count toward a constraint.
func (Spread) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	if e.Unit == nil {
		return true
	}
	return e.Unit.Pod.Namespace == u.Pod.Namespace && (e.Was == nil || !e.Was.Alike(e.Unit))
}

// Weight implements scheduler.Weigher.
func (Spread) Weight() int64 { return 2 }

// constraint is one spread constraint with the number of matching pods in each domain.
type constraint struct {
	key     string
	maxSkew int64
	hard    bool
	about   scheduler.AffinityTerm
	self    int64 // 1 if the pod itself matches the selector
	counts  map[string]int64
	in      func(*scheduler.Target) int64 // the matching pods of a target
	few     bool                          // there are fewer domains than the pod wants: then none is full of what another lacks

	// The smallest count, where it is, and the smallest of the other domains.
	least, next int64
	leastIn     string

	weight float64 // of a pod in the score: where there are few domains, one more matters less
}

type spreadState struct {
	constraints []constraint
	strict      bool // a node outside of one constraint's domains is no matter of the others: they are the pod's own
}

// PreFilter counts the pods that each constraint is about.
func (Spread) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	var s spreadState
	pod := c.Unit.Pod
	for i := range pod.Spec.TopologySpreadConstraints {
		tsc := &pod.Spec.TopologySpreadConstraints[i]
		selector, err := spreadSelector(pod, tsc)
		if err != nil {
			return scheduler.RejectForGood("pod topology spread constraint %d has a bad selector: %s", i, err)
		}
		s.constraints = append(s.constraints, count(c, i, selector))
	}
	s.strict = len(s.constraints) > 0
	if !s.strict {
		if owner := metav1.GetControllerOfNoCopy(c.Unit.Object); owner != nil {
			s.constraints = spreadSiblings(c, owner)
		}
	}
	scheduler.Save(c, s)
	return nil
}

// spreadSelector is the selector of a constraint, with the pod's own labels that it names.
func spreadSelector(pod *corev1.Pod, tsc *corev1.TopologySpreadConstraint) (*metav1.LabelSelector, error) {
	selector := tsc.LabelSelector
	if selector == nil {
		return nil, nil
	}
	for _, key := range tsc.MatchLabelKeys {
		if value, ok := pod.Labels[key]; ok {
			if selector == tsc.LabelSelector {
				selector = selector.DeepCopy()
			}
			selector.MatchExpressions = append(selector.MatchExpressions, metav1.LabelSelectorRequirement{Key: key, Operator: metav1.LabelSelectorOpIn, Values: []string{value}})
		}
	}
	if len(selector.MatchLabels)+len(selector.MatchExpressions) == 0 {
		return nil, nil // kube-scheduler counts no pods for an empty selector
	}
	if len(selector.MatchExpressions) > 0 {
		if _, err := metav1.LabelSelectorAsSelector(selector); err != nil {
			return nil, err
		}
	}
	return selector, nil
}

func newConstraint(u *scheduler.Unit, tsc *corev1.TopologySpreadConstraint, selector *metav1.LabelSelector) constraint {
	out := constraint{key: tsc.TopologyKey, maxSkew: int64(tsc.MaxSkew), hard: tsc.WhenUnsatisfiable == corev1.DoNotSchedule}
	out.about = scheduler.NewAffinityTerm(u.Pod, &corev1.PodAffinityTerm{TopologyKey: tsc.TopologyKey, LabelSelector: selector})
	if out.about.MatchesUnit(u) {
		out.self = 1
	}
	about := out.about
	out.in = func(t *scheduler.Target) (found int64) {
		for other, times := range alike(t.Units) {
			if about.MatchesUnit(other) && other.Pod.DeletionTimestamp == nil {
				found += times
			}
		}
		return found
	}
	return out
}

// count looks at the ith constraint of a cycle's pod.
func count(c *scheduler.Cycle, i int, selector *metav1.LabelSelector) constraint {
	tsc := &c.Unit.Pod.Spec.TopologySpreadConstraints[i]
	out := newConstraint(c.Unit, tsc, selector)
	out.counts = make(map[string]int64)
	var domains int64
	for j, t := range c.Snapshot.Targets {
		domain, ok := t.Node.Labels[tsc.TopologyKey]
		if !ok || !counts(c.Unit.Pod, t.Node, tsc) {
			continue
		}
		n, apart := inDomain(c.Snapshot, j, tsc.TopologyKey, Spread{}.Name(), i, out.in)
		if _, known := out.counts[domain]; !known {
			domains += apart
		}
		out.counts[domain] += n
	}
	out.few = tsc.MinDomains != nil && domains < int64(*tsc.MinDomains)
	out.least, out.next = math.MaxInt64, math.MaxInt64
	for domain, n := range out.counts {
		if n < out.least {
			out.least, out.next, out.leastIn = n, out.least, domain
		} else {
			out.next = min(out.next, n)
		}
	}
	return out
}

// minimum is the smallest count when that of one domain is n.
func (k *constraint) minimum(domain string, n int64) int64 {
	switch _, counted := k.counts[domain]; {
	case k.few || len(k.counts) == 0:
		return 0
	case !counted:
		return k.least
	case domain == k.leastIn:
		return min(n, k.next)
	}
	return min(n, k.least)
}

// counts says whether a node's pods take part: by default those of nodes that the pod's own affinity matches, whatever
// their taints, and that have a domain for each constraint of the kind. Source: KEP-3094.
func counts(pod *corev1.Pod, node *corev1.Node, tsc *corev1.TopologySpreadConstraint) bool {
	for i := range pod.Spec.TopologySpreadConstraints {
		other := &pod.Spec.TopologySpreadConstraints[i]
		if _, ok := node.Labels[other.TopologyKey]; !ok && other.WhenUnsatisfiable == tsc.WhenUnsatisfiable {
			return false
		}
	}
	if tsc.NodeAffinityPolicy == nil || *tsc.NodeAffinityPolicy == corev1.NodeInclusionPolicyHonor {
		if !podrules.NodeMatches(&pod.Spec, node) {
			return false
		}
	}
	if tsc.NodeTaintsPolicy == nil || *tsc.NodeTaintsPolicy == corev1.NodeInclusionPolicyIgnore {
		return true
	}
	for i := range node.Spec.Taints {
		taint := &node.Spec.Taints[i]
		if taint.Effect != corev1.TaintEffectPreferNoSchedule && !podrules.Tolerated(pod.Spec.Tolerations, taint) {
			return false
		}
	}
	return true
}

// spreadSiblings are the constraints of pods that have none themselves. Source: kube-scheduler's defaults.
func spreadSiblings(c *scheduler.Cycle, owner *metav1.OwnerReference) []constraint {
	in := func(t *scheduler.Target) int64 { return siblings(t, owner) }
	out := []constraint{{key: corev1.LabelHostname, maxSkew: 3, in: in}, {key: corev1.LabelTopologyZone, maxSkew: 5, in: in, counts: make(map[string]int64)}}
	zones := &out[1]
	for i, t := range c.Snapshot.Targets {
		if zone, ok := t.Node.Labels[zones.key]; ok {
			zones.counts[zone] += c.Snapshot.Count(i, Spread{}.Name(), 0, in)
		}
	}
	return out
}

// siblings counts the units of a target that are of one owner.
func siblings(t *scheduler.Target, owner *metav1.OwnerReference) (found int64) {
	for u, times := range alike(t.Units) {
		if o := metav1.GetControllerOfNoCopy(u.Object); o != nil && o.UID == owner.UID && u.Object.GetDeletionTimestamp() == nil {
			found += times
		}
	}
	return found
}

// Filter implements scheduler.Filter.
func (Spread) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[spreadState](c)
	for i := range s.constraints {
		k := &s.constraints[i]
		if !k.hard {
			continue
		}
		domain, ok := t.Node.Labels[k.key]
		if !ok {
			return scheduler.RejectForGood("node(s) didn't match pod topology spread constraints (missing required label)")
		}
		n := k.counts[domain] + difference(c, t, k.in)
		if n+k.self-k.minimum(domain, n) > k.maxSkew {
			return scheduler.Reject("node(s) didn't match pod topology spread constraints")
		}
	}
	return nil
}

// PreScore finds out how much a pod weighs in each constraint that is a preference.
func (Spread) PreScore(c *scheduler.Cycle, feasible []*scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[spreadState](c)
	sizes := make([]int64, len(s.constraints))
	seen := make([]map[string]bool, len(s.constraints))
	next := 0 // of feasible, which is a part of the snapshot's targets in their order
	for i, t := range c.Snapshot.Targets {
		if next == len(feasible) || feasible[next].Name != t.Name {
			continue
		}
		next++
		if s.outside(t) {
			continue
		}
		for j := range s.constraints {
			domain := t.Node.Labels[s.constraints[j].key]
			switch {
			case s.constraints[j].key == corev1.LabelHostname:
				sizes[j] += c.Snapshot.Times(i)
			case !seen[j][domain]:
				if seen[j] == nil {
					seen[j] = make(map[string]bool)
				}
				seen[j][domain] = true
				sizes[j]++
			}
		}
	}
	for j := range s.constraints {
		s.constraints[j].weight = math.Log(float64(sizes[j] + 2))
	}
	return nil
}

// outside says whether a target is no candidate as far as preferences go.
func (s *spreadState) outside(t *scheduler.Target) bool {
	for i := range s.constraints {
		if _, ok := t.Node.Labels[s.constraints[i].key]; !ok && s.strict && !s.constraints[i].hard {
			return true
		}
	}
	return false
}

// Score adds up the matching pods in the target's domains, for constraints that are preferences. Source: kube-scheduler's formula.
func (Spread) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	s, _ := scheduler.Load[spreadState](c)
	if s.outside(t) {
		return -1
	}
	var sum float64
	for i := range s.constraints {
		k := &s.constraints[i]
		domain, ok := t.Node.Labels[k.key]
		if !ok || k.hard {
			continue
		}
		n := k.counts[domain]
		if k.key == corev1.LabelHostname {
			n = k.in(t)
		}
		sum += float64(n)*k.weight + float64(k.maxSkew-1)
	}
	return int64(math.Round(sum))
}

// Normalize implements scheduler.Normalizer: the fewer the better, and nodes outside of the domains last.
func (Spread) Normalize(_ *scheduler.Cycle, scores []int64) {
	least, most := int64(math.MaxInt64), int64(0)
	for _, s := range scores {
		if s >= 0 {
			least, most = min(least, s), max(most, s)
		}
	}
	for i, s := range scores {
		switch {
		case s < 0:
			scores[i] = 0
		case most == 0:
			scores[i] = scheduler.MaxScore
		default:
			scores[i] = scheduler.MaxScore * (most + least - s) / most
		}
	}
}
