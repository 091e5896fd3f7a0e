package scheduler

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// nodeAffinityPlugin is the name of the filter that enforces a unit's required node affinity.
const nodeAffinityPlugin = "NodeAffinity"

// pinnedTo returns the only target that a pod's node affinity allows by name, as for the pods of a DaemonSet, or "".
func pinnedTo(pod *corev1.Pod) string {
	a := pod.Spec.Affinity
	if a == nil || a.NodeAffinity == nil {
		return ""
	}
	required := a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	if required == nil || len(required.NodeSelectorTerms) != 1 {
		return ""
	}
	for _, r := range required.NodeSelectorTerms[0].MatchFields {
		if r.Key == metav1.ObjectNameField && r.Operator == corev1.NodeSelectorOpIn && len(r.Values) == 1 {
			return r.Values[0]
		}
	}
	return ""
}

// pinned returns the target of the unit last passed to ask, if it can go nowhere else and no filter looks at other targets. Otherwise it
// returns nil. Few units are equivalent to such a unit, so classifying all targets for it would not pay off.
func (g *groups) pinned(c *cache) *Target {
	d := &g.demand
	name := pinnedTo(d.unit.Pod)
	if name == "" || d.concern.keptOut || g.whole {
		return nil
	}
	enforced := false
	for i := range g.askers {
		a, grouping := &g.askers[i], &d.groupings[i]
		filtersByGroup := a.objects && !grouping.ScoreOnly && (grouping.Target != nil || len(grouping.Counts) > 0)
		if filtersByGroup {
			return nil
		}
		enforced = enforced || (a.name == nodeAffinityPlugin && a.filter != nil)
	}
	if !enforced {
		return nil
	}
	return c.unclaimed(name, g.terms)
}

// unclaimed returns a target, or nil if it is missing, a unit is nominated to any target, or the placed terms have another version.
func (c *cache) unclaimed(name string, terms uint64) *Target {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.targets[name]
	missing := t == nil || t.Node == nil
	if _, version := c.terms.all(); missing || len(c.claims) > 0 || version != terms {
		return nil
	}
	return t
}
