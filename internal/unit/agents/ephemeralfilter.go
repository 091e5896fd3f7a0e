package agents

import (
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/scheduler"
)

// ephemeralFilter keeps a unit with the data of a set off ephemeral agents.
type ephemeralFilter struct{ pool *pool }

// Name implements scheduler.Plugin.
func (ephemeralFilter) Name() string { return "EphemeralAgents" }

func (f ephemeralFilter) applies(u *scheduler.Unit) bool {
	return lastingdata.NeedsLastingAgent(f.pool.declaredOf(u).status(u.Object))
}

// Filter implements scheduler.Filter.
func (f ephemeralFilter) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if fleet.Ephemeral(t.Object) && f.applies(c.Unit) {
		return scheduler.RejectForGood("node(s) were ephemeral, and keep no data of a set")
	}
	return nil
}

// Group implements scheduler.Grouper.
func (f ephemeralFilter) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	if f.applies(u) {
		return scheduler.Grouping{Unit: "member"}, true
	}
	return scheduler.Grouping{}, true
}

// Requeue implements scheduler.Requeuer.
func (ephemeralFilter) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.TargetAdded || e.Kind == scheduler.TargetChanged
}
