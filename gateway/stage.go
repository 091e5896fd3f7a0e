package gateway

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// stage classifies a unit's state for the routing of a request.
type stage int

const (
	ready    stage = iota
	asleep         // a dial wakes it
	starting       // it is on its way to being ready, or to being replaced
	failing        // the same, after a run that has ended or failed
	draining       // it may be finishing its requests

	// No request waits for these.
	suspended
	lost // it waits for its agent
	withoutData
	claimed
	ended
)

func stageOf(s *agent.UnitStatus) stage {
	switch {
	case s.Available():
		return ready
	case unitstatus.Is(s, unitstate.Ended):
		return ended
	case unitstatus.CauseOf(s) == unitstate.CauseSuspended:
		return suspended
	case s.AgentLost:
		return lost
	case unitstatus.Sleeps(s):
		return asleep
	case unitstatus.Stranded(s):
		return withoutData
	case unitstatus.Is(s, unitstate.Stopping|unitstate.Draining):
		return draining
	case unitstatus.Is(s, unitstate.Restarting|unitstate.BackingOff|unitstate.Stopped), unitstatus.Failure(s) != "":
		return failing
	case unitstatus.Is(s, unitstate.HeldBack) && s.StartedAt != nil:
		return failing
	}
	return starting
}

// stageInSet is like stageOf, for a request to a set. A claimed unit belongs to its claimant.
func stageInSet(unit kind.Instance, s *agent.UnitStatus) stage {
	deleted := unit.GetDeletionTimestamp() != nil
	switch stage := stageOf(s); {
	case stage == ended, deleted && (stage == lost || !unitstatus.MayRun(s)):
		return ended
	case unit.GetLabels()[agentapi.ClaimLabel] != "":
		return claimed
	case deleted:
		return draining
	case unitstatus.HasStandIn(s):
		return ready
	default:
		return stage
	}
}

// unavailability returns the response for a stage for which no request waits.
func unavailability(stage stage, s *agent.UnitStatus) error {
	switch data := s.Data(); {
	case stage == ended:
		return errEnded
	case stage == suspended:
		return errSuspended
	case stage == claimed:
		return errEmptySet
	case data != nil && data.Reason != "":
		return dataError(data.Reason)
	}
	return errNoMachine
}
