package agents

import (
	"cmp"
	"fmt"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// The scheduling gates, which keep a unit out of the scheduler's queue. Each needs a case in whyGated.
const (
	gateSuspended   = "suspended"
	gateAsleep      = "asleep"
	gateRetrying    = "retrying"
	gateData        = "data"
	gatePeers       = "peers"
	gateGangIndex   = "gang-index"
	gateGangRestart = "gang-restart"
)

const awaitedGang = "it waits until the rest of its gang has stopped"

func awaitedIndex(needs *agent.Needs) string {
	return fmt.Sprintf("it gets its index when the gang %s has %d members", needs.Gang, needs.GangSize)
}

// gateOf returns the scheduling gate of a unit, or "".
func gateOf(unit kind.Instance, s *agent.UnitStatus, needs *agent.Needs) string {
	switch {
	case s.Agent == "" && needs.Suspended:
		return gateSuspended
	case s.Asleep():
		return gateAsleep
	case unitstatus.AwaitsRetry(s):
		return gateRetrying
	case s.Agent == "" && lastingdata.Awaited(s, needs):
		return gateData
	}
	return awaitsGroup(unit, s, needs)
}

// whyGated describes the scheduling gate of a unit, and data that would keep it waiting after that. It returns "" if there is no gate.
func whyGated(unit kind.Instance, s *agent.UnitStatus, needs *agent.Needs) (why string) {
	switch gateOf(unit, s, needs) {
	case gateSuspended:
		why = "the unit was suspended"
	case gateAsleep:
		why = "it is asleep until a connection wakes it"
	case gateRetrying:
		why = cmp.Or(s.Message, "it is in a back-off")
	case gateData:
		return cmp.Or(unitstatus.DataObstacle(s), "the control plane has yet to look up its data")
	case gatePeers:
		why = "the control plane has yet to assign it to its peers"
	case gateGangIndex:
		why = awaitedIndex(needs)
	case gateGangRestart:
		why = awaitedGang
	}
	if obstacle := unitstatus.DataObstacle(s); why != "" && obstacle != "" {
		why += "; " + obstacle
	}
	return why
}

// ExplainGate corrects the explanation of a declared unit that has a scheduling gate. The scheduler explains it as if it had none.
func (p *Pools) ExplainGate(unit kind.Instance, e *scheduler.Explanation) {
	d := p.declaredFor(unit)
	if d == nil || e.Bound != "" || d.status(unit).Ended() {
		return
	}
	s := d.status(unit)
	needs, _ := d.needs(unit) // the scheduler has reported a panic
	why := whyGated(unit, s, &needs)
	if why == "" {
		return
	}
	*e = scheduler.Explanation{Unit: e.Unit, Message: why, Requests: e.Requests, Targets: e.Targets}
	if unitstatus.DataObstacle(s) != "" { // the scheduler knows machines only by name, so a machine that lacks the data may seem to fit
		e.Targets = nil
	}
}
