package agents

import (
	"math"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/workload/placement"
	"github.com/keelson-dev/keelson/scheduler"
)

// siblingScore prefers the agents that have the fewest units of the same set, for a replica without Needs.Spread.
type siblingScore struct{ pool *pool }

// leastCrowding is the lowest crowding among the targets that fit.
type leastCrowding int64

// maxSiblingScore makes a sibling count like a tenth of an agent's capacity. So agents of different sizes are equally good while they are
// almost idle.
const maxSiblingScore = 30

// Name implements scheduler.Plugin.
func (siblingScore) Name() string { return "AgentSiblings" }

// Weight implements scheduler.Weigher. It must not outweigh any score of the application's, such as one that packs units.
func (s siblingScore) Weight() int64 {
	if slices.ContainsFunc(s.pool.Stages, isScore) {
		return 0
	}
	return 1
}

func isScore(p scheduler.Plugin) bool {
	_, scores := p.(scheduler.Score)
	return scores
}

// appliesTo excludes the units that have one agent anyway, and those of arrays and gangs, which are not each other's substitutes.
func (s siblingScore) appliesTo(u *scheduler.Unit) bool {
	view := s.pool.declaredOf(u).view
	return private.Of(u).Group == "" && u.Gang == "" && view.ReplacedBySet(u.Object) && !view.PerAgent(u.Object)
}

// kinOf returns the set and the generation for which a unit counts. It leaves Group empty.
func kinOf(pod *corev1.Pod) placement.Kin {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil || pod.DeletionTimestamp != nil {
		return placement.Kin{}
	}
	return placement.Kin{Set: owner.UID, Generation: generationOf(pod)}
}

// generationOf returns the same value for the units of a set that will run together after a rollout.
func generationOf(pod *corev1.Pod) string {
	if _, member := pod.Labels[agent.IndexLabel]; member {
		return ""
	}
	return pod.Labels[agentapi.RevisionLabel]
}

// crowding is 2 for each sibling on a target that stays, and 1 more if it has any that a rollout will replace.
func crowding(t *scheduler.Target, u *scheduler.Unit) int64 {
	set, generation := metav1.GetControllerOfNoCopy(u.Pod).UID, generationOf(u.Pod)
	var staying, outgoing int64
	for kin, units := range private.Of(t).Census.ByKin() {
		switch {
		case kin.Set != set:
		case kin.Generation == generation:
			staying += units
		default:
			outgoing = 1
		}
	}
	return 2*staying + outgoing
}

// PreScore implements scheduler.PreScore.
func (s siblingScore) PreScore(c *scheduler.Cycle, feasible []*scheduler.Target) *scheduler.Verdict {
	if !s.appliesTo(c.Unit) {
		return nil
	}
	least := int64(math.MaxInt64)
	for _, t := range feasible {
		least = min(least, crowding(t, c.Unit))
	}
	scheduler.Save(c, leastCrowding(least))
	return nil
}

// Score implements scheduler.Score.
func (siblingScore) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	least, applies := scheduler.Load[leastCrowding](c)
	if !applies {
		return 0
	}
	return maxSiblingScore / (1 + crowding(t, c.Unit) - int64(least))
}

// AppendTieScores implements scheduler.TieBreaker. Its score is lower for each further sibling, whereas Score levels off.
func (siblingScore) AppendTieScores(scores []int64, c *scheduler.Cycle, t *scheduler.Target) []int64 {
	if _, applies := scheduler.Load[leastCrowding](c); !applies {
		return scores
	}
	return append(scores, -crowding(t, c.Unit))
}

// Group implements scheduler.Grouper. All sets share the scheduler's cached results for the targets that have none of their units.
func (s siblingScore) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	if !s.appliesTo(u) {
		return scheduler.Grouping{ScoreOnly: true}, true
	}
	key := func(t *scheduler.Target) string {
		if n := crowding(t, u); n > 0 {
			return strconv.FormatInt(n, 10)
		}
		return ""
	}
	return scheduler.Grouping{
		ScoreOnly: true, Siblings: true, Unit: generationOf(u.Pod), Peers: &scheduler.Peers{Unit: "replica"}, Target: key,
	}, true
}
