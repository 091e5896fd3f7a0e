package unitstatus

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// factsOf returns the facts that determine the state. Package agent has a subset of this, for units that are bound.
func factsOf(s *agent.UnitStatus) unitstate.Facts {
	f := unitstate.Facts{Phase: string(s.Phase), Reason: s.Reason, Ready: s.Ready, HasStarted: s.StartedAt != nil}
	if e := s.Keelson; e != nil {
		f.StoredCause, f.Asleep, f.AwaitsGang = e.Cause, e.Asleep, e.GangFence != 0
		f.AwaitsRetry, f.AwaitsData = AwaitsRetry(s), DataObstacle(s) != ""
	}
	return f
}

// Of returns the state of a unit, or 0 if its phase is invalid.
func Of(s *agent.UnitStatus) unitstate.State { return new(factsOf(s)).State() }

// Is reports whether a unit is in one of some states.
func Is(s *agent.UnitStatus, states unitstate.State) bool { return Of(s).In(states) }

// Holds reports whether a unit holds resources of an agent.
func Holds(s *agent.UnitStatus) bool { return s.Agent != "" && !s.Ended() }

// Exhausted reports whether a unit may not start again.
func Exhausted(s *agent.UnitStatus) bool {
	return agentapi.StartsExhausted(s.Policy.MaxStarts, s.Starts, Extended(s).Sleeps)
}

// OnLastStart reports whether a unit runs, and would fail if it were interrupted.
func OnLastStart(s *agent.UnitStatus) bool { return Is(s, unitstate.Started) && Exhausted(s) }

// MayRun reports whether a run has begun whose end is not known.
func MayRun(s *agent.UnitStatus) bool { return s.Phase == agent.Running || s.Phase == agent.Stopping }

// DataObstacle returns why a unit waits for its data, or "".
func DataObstacle(s *agent.UnitStatus) string {
	if data := s.Data(); data != nil {
		return data.Unavailable
	}
	return ""
}

// Stranded reports whether a unit waits for data that is unlikely to be back soon.
func Stranded(s *agent.UnitStatus) bool {
	return s.Phase == agent.Waiting && s.Data() != nil && s.Data().Reason != "" && !Moving(s)
}

// Moving reports whether a unit cannot start because its data is being moved to another machine.
func Moving(s *agent.UnitStatus) bool {
	return s.Data() != nil && s.Data().Reason == unitstate.ReasonDataMoving
}

// ResumesAfterMove reports whether a move of its data has taken a unit off its agent, and it has not been placed since. It would still be
// running without the move, so a machine that only takes no new units does not keep it from its data.
func ResumesAfterMove(s *agent.UnitStatus) bool {
	isPinned := s.Data() != nil && s.Data().Pinned
	return isPinned && Is(s, unitstate.InQueue) && CauseOf(s) == unitstate.CauseEvicted && s.Reason == unitstate.ReasonDataMoving
}

// HasPredecessor reports whether a unit may only be prepared, because the unit that it replaces has yet to stop.
func HasPredecessor(s *agent.UnitStatus) bool { return s.Keelson != nil && s.Keelson.Predecessor != "" }

// Extended returns a copy of UnitStatus.Keelson, or the zero value.
func Extended(s *agent.UnitStatus) agent.ExtendedStatus {
	if s.Keelson == nil {
		return agent.ExtendedStatus{}
	}
	return *s.Keelson
}

// changeExtended replaces UnitStatus.Keelson, which may be shared, by a changed copy. That is never nil, since a write that omits the
// field keeps the stored value.
func changeExtended(s *agent.UnitStatus, change func(*agent.ExtendedStatus)) {
	e := Extended(s)
	change(&e)
	s.Keelson = &e
}
