package agents

import (
	"math/rand/v2"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agents/avoidance"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/matching"
)

// maxDestinations bounds one search for a better agent, since all units of a large fleet can fail at once.
const maxDestinations = 256

// trackFailures passes the changes of declared units to the pool's avoidance.Tracker.
func (r *lifecycle) trackFailures(m *controller.Manager) error {
	if len(r.unitControllers) == 0 {
		return nil
	}
	track, err := r.failures.AddTo(m, r.view, r.Env)
	if err != nil {
		return err
	}
	for _, c := range r.unitControllers {
		c.units.OnChange(func(old, unit kind.Instance) {
			track(c.view, old, unit)
			if unit != nil && r.failures.KeepsFailing(unit, c.status(unit)) { // its controller may have seen the change first
				c.queue.Enqueue(controller.KeyOf(unit))
			}
		})
	}
	return nil
}

// shouldMove reports whether a unit keeps failing, may move, and has a destination agent on which its family has not failed.
func (r *unitController) shouldMove(unit kind.Instance, needs *agent.Needs) bool {
	immovable := needs.Busy || needs.Gang != "" || needs.Agent != ""
	if immovable || !r.failures.KeepsFailing(unit, r.status(unit)) {
		return false
	}
	avoided, barred := r.failures.Avoided(unit), r.failures.Barred(unit.GetNamespace())
	if len(avoided) >= avoidance.MaxAvoided {
		return false
	}
	agents := r.lifecycle.Agents.List()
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
	unavailable := err != nil || !fleet.Open(obj) || offer.Unschedulable || offer.Evacuate
	if unavailable {
		return false
	}
	if candidate := matching.Read(obj, &offer, r.Units); !candidate.Suits(needs) {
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
