package plugins

import (
	"github.com/keelson-dev/keelson/internal/kubernetes/nodeselector"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
	"github.com/keelson-dev/keelson/scheduler"
)

// NodeAffinity keeps pods to nodes that their nodeSelector and required node affinity match, and prefers those that
// their preferred terms match.
type NodeAffinity struct{}

// Name implements scheduler.Plugin.
func (NodeAffinity) Name() string { return "NodeAffinity" }

// Weight implements scheduler.Weigher.
func (NodeAffinity) Weight() int64 { return 2 }

// Filter implements scheduler.Filter.
func (NodeAffinity) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if !podrules.NodeMatches(&c.Unit.Pod.Spec, t.Node) {
		return scheduler.RejectForGood("node(s) didn't match Pod's node affinity/selector")
	}
	return nil
}

// Score adds the weights of the preferred terms that match.
func (NodeAffinity) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	a := c.Unit.Pod.Spec.Affinity
	if a == nil || a.NodeAffinity == nil {
		return 0
	}
	var sum int64
	for i := range a.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution {
		p := &a.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution[i]
		if nodeselector.Matches(&p.Preference, t.Node) {
			sum += int64(p.Weight)
		}
	}
	return sum
}

// Normalize implements scheduler.Normalizer.
func (NodeAffinity) Normalize(_ *scheduler.Cycle, scores []int64) { normalize(scores, false) }

// Requeue implements scheduler.Requeuer.
func (NodeAffinity) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	return nodeChanged(e) && podrules.NodeMatches(&u.Pod.Spec, e.New.Node)
}
