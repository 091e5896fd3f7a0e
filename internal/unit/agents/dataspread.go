package agents

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/placement"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// dataSpread is the scheduler plugin that puts a new directory where the least demand is pinned. A directory stays for longer than any
// load, so for a unit with data this replaces the score of resourceFit. It only breaks ties, so every other preference goes first.
type dataSpread struct{}

// shareScale is the resolution at which the shares of agents are compared.
const shareScale = 1e6

// Name implements scheduler.Plugin.
func (dataSpread) Name() string { return "AgentDataSpread" }

// Score implements scheduler.Score.
func (dataSpread) Score(*scheduler.Cycle, *scheduler.Target) int64 { return 0 }

// AppendTieScores implements scheduler.TieBreaker. Among agents with the same pinnedScores, it prefers the most free capacity.
func (dataSpread) AppendTieScores(scores []int64, c *scheduler.Cycle, t *scheduler.Target) []int64 {
	data := private.Of(c.Unit).Data
	if !data.Keep {
		return scores
	}
	scores = append(scores, pinnedScores(t, data.Resources)...)
	return append(scores, plugins.Resources{}.Score(c, t))
}

// pinnedScores returns scores that are highest for the agent on which the units with data would take the smallest share if all were awake,
// and then for the agent with the fewest such units. Only the resources that the new unit requests count.
func pinnedScores(t *scheduler.Target, requests agent.Resources) []int64 {
	pinned := pinnedDemand(t)
	var share float64
	for name, amount := range requests {
		if capacity := t.Node.Status.Allocatable[corev1.ResourceName(name)]; amount > 0 && capacity.Value() > 0 {
			share = max(share, float64(pinned.Resources[name]+amount)/float64(capacity.Value()))
		}
	}
	return []int64{-int64(share * shareScale), -pinned.Units}
}

// pinnedDemand adds up the units whose data is on a target, or is about to be created there.
func pinnedDemand(t *scheduler.Target) placement.Demand {
	sum := private.Of(t).Absent.Clone()
	for _, u := range t.Units {
		own := private.Of(u)
		// A returning unit still counts as absent.
		if isReturning := u.Fence == 0 && own.Data.Target == t.Name; own.Data.Keep && !isReturning {
			sum.Add(own.Data.Resources, 1)
		}
	}
	return sum
}

// Group implements scheduler.Grouper. The requests also matter, and are in the grouping of resourceFit.
func (p dataSpread) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	if !private.Of(u).Data.Keep {
		return scheduler.Grouping{ScoreOnly: true}, true
	}
	c := scheduler.NewCycle(u, nil)
	key := func(t *scheduler.Target) string { return fmt.Sprint(p.AppendTieScores(nil, c, t)) }
	return scheduler.Grouping{ScoreOnly: true, Unit: "data", Target: key}, true
}
