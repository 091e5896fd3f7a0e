package agents

import (
	"math/rand/v2"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/matching"
)

// maxDestinations bounds one search for a better agent, since all units of a large fleet can fail at once.
const maxDestinations = 256

// keepsFailing reports whether a unit waits for its restart after enough failures to try another agent. Each move doubles that number,
// because it resets the back-off and discards the log.
func (d *declared) keepsFailing(unit kind.Instance) bool {
	s := d.status(unit)
	if s.Phase != agent.Bound || !suggestsBrokenAgent(s) || s.Policy.OnLost == agent.Stay {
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
	offer, err := r.validOffer(obj)
	if err != nil || !agent.Ready(obj) || draining(obj) || offer.Unschedulable || offer.Evacuate {
		return false
	}
	if candidate := matching.Read(obj, &offer, r.Units); !candidate.Suits(needs) {
		return false
	}
	grantsDevices := agentapi.HasFeature(obj.GetAnnotations(), agentapi.DevicesFeature)
	if matching.NeedsDevices(&offer, needs) && (!grantsDevices || r.pools.checkMembers() != nil) {
		return false
	}
	var others []matching.Holding
	for _, c := range r.lifecycle.unitControllers {
		for _, other := range c.units.ByIndex(r.byAgent(), obj.GetName()) {
			others = append(others, c.holding(other))
		}
	}
	return matching.Fits(&offer, needs.Resources, others)
}
