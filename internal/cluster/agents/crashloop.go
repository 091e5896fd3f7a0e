package agents

import (
	"math/rand/v2"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// maxDestinations bounds one search for a better agent, since all units of a large fleet can fail at once.
const maxDestinations = 256

// keepsFailing reports whether a unit waits for its restart after enough failures to try another agent. Each move doubles that number,
// because it resets the back-off and discards the log.
func (d *declared) keepsFailing(unit kind.Instance) bool {
	s := d.status(unit)
	if s.Phase != agent.Bound || s.Reason != reasonError || s.Policy.OnLost == agent.Stay {
		return false
	}
	loop := d.failures.lock(unit.GetNamespace()).loops[unit.GetUID()]
	d.failures.unlock()
	return loop.fence == s.Fence && loop.count >= minStreak<<min(loop.moves, 16)
}

// shouldMove reports whether a unit keeps failing, may move, and has an agent to go to on which its family has not failed.
func (r *unitController) shouldMove(unit kind.Instance, needs *agent.Needs) bool {
	if needs.Busy || needs.Gang != "" || needs.Agent != "" || !r.keepsFailing(unit) {
		return false
	}
	avoided, barred := r.failures.avoidedAgents(unit), r.failures.barredAgents(unit.GetNamespace())
	if len(avoided) >= maxAvoided {
		return false
	}
	agents := r.lifecycle.agents.List()
	first := rand.IntN(len(agents) + 1)
	for i := range min(len(agents), maxDestinations) {
		obj := agents[(first+i)%len(agents)]
		if name := obj.GetName(); name != r.agentOf(unit) && avoided[name]+barred[name] == 0 && r.hasRoom(obj, needs) {
			return true
		}
	}
	return false
}

// hasRoom reports whether an agent would take a unit now, unless a plugin of the application objects.
func (r *unitController) hasRoom(obj kind.Instance, needs *agent.Needs) bool {
	offer, err := r.offer(obj)
	switch {
	case err != nil, !agent.Ready(obj), draining(obj), offer.Unschedulable, offer.Evacuate,
		!slices.Contains(strings.Split(obj.GetAnnotations()[agentapi.RunsAnnotation], ","), r.Units.String()),
		!labels.SelectorFromValidatedSet(needs.Selector).Matches(labels.Merge(offer.Labels, obj.GetLabels())),
		slices.ContainsFunc(offer.Taints, func(taint string) bool { return !slices.Contains(needs.Tolerates, taint) }):
		return false
	}
	used := agent.Resources{}
	for _, c := range r.lifecycle.unitControllers {
		for _, other := range c.units.ByIndex(r.byAgent(), obj.GetName()) {
			its, _ := c.needs(other) // the scheduler reports a panic
			for name, amount := range its.Resources {
				used[name] += amount
			}
		}
	}
	for name, amount := range needs.Resources {
		if amount > 0 && used[name]+amount > offer.Resources[name] {
			return false
		}
	}
	return true
}
