package unitstate

import (
	"math/bits"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// State refines a unit's phase. Each is one bit, so that states combine into sets.
type State uint32

// The states. If several of a phase apply, a unit is in the first.
const (
	Suspended State = 1 << iota
	Asleep
	BackingOff // before a retry
	AwaitingData
	AwaitingGang // until the rest of its gang has stopped
	Waking
	Queued
	Preparing
	Restarting // it has run in this binding
	Starting
	Running
	Stopping
	FallingAsleep
	Stopped
	Succeeded
	Failed
	Canceled
)

// Sets of states, for [Is].
const (
	InQueue = AwaitingData | AwaitingGang | Waking | Queued // its wait counts against Needs.WaitTimeout
	Waiting = Suspended | Asleep | BackingOff | InQueue
	Bound   = Preparing | Restarting | Starting
	Active  = Bound | Running
	Leaving = Stopping | FallingAsleep | Stopped
	Ended   = Succeeded | Failed | Canceled
)

var names = [...]string{
	"Suspended", "Asleep", "BackingOff", "AwaitingData", "AwaitingGang", "Waking", "Queued", "Preparing", "Restarting", "Starting",
	"Running", "Stopping", "FallingAsleep", "Stopped", "Succeeded", "Failed", "Canceled",
}

func (s State) String() string {
	if at := bits.TrailingZeros32(uint32(s)); at < len(names) {
		return names[at]
	}
	return "Invalid"
}

// Of returns the state of a unit, or 0 if its phase is invalid.
func Of(s *agent.UnitStatus) State {
	switch s.Phase {
	case "", agent.Waiting:
		return ofWaiting(s)
	case agent.Bound:
		if s.Reason == agentapi.Preparing { // in this phase, only the agent writes the reason
			return Preparing
		}
		if s.StartedAt != nil {
			return Restarting
		}
		return Starting
	case agent.Running:
		return Running
	case agent.Stopping:
		return Stopping
	case agent.Stopped:
		if CauseOf(s) == CauseAsleep {
			return FallingAsleep
		}
		return Stopped
	case agent.Succeeded:
		return Succeeded
	case agent.Failed:
		return Failed
	case agent.Canceled:
		return Canceled
	}
	return 0
}

func ofWaiting(s *agent.UnitStatus) State {
	switch cause := CauseOf(s); {
	case cause == CauseSuspended:
		return Suspended
	case s.Asleep():
		return Asleep
	case AwaitsRetry(s):
		return BackingOff
	case DataObstacle(s) != "":
		return AwaitingData
	case Extended(s).GangFence != 0:
		return AwaitingGang
	case cause == CauseWaking:
		return Waking
	}
	return Queued
}

// Is reports whether a unit is in one of some states.
func Is(s *agent.UnitStatus, states State) bool { return Of(s)&states != 0 }

// Holds reports whether a unit holds resources of an agent.
func Holds(s *agent.UnitStatus) bool { return s.Agent != "" && !s.Ended() }

// Exhausted reports whether a unit may not start again.
func Exhausted(s *agent.UnitStatus) bool {
	return agentapi.StartsExhausted(s.Policy.MaxStarts, s.Starts, Extended(s).Sleeps)
}

// OnLastStart reports whether a unit runs, and would fail if it were interrupted.
func OnLastStart(s *agent.UnitStatus) bool { return Is(s, Running) && Exhausted(s) }

// MayRun reports whether a run has begun whose end is not known.
func MayRun(s *agent.UnitStatus) bool { return s.Phase == agent.Running || s.Phase == agent.Stopping }

// AgentDrains reports whether a unit finishes its connections before a stop that its agent has decided on, as for a new spec.
func AgentDrains(s *agent.UnitStatus) bool {
	return s.Phase == agent.Running && s.Reason == string(agentapi.DrainingCause) // in this phase, only the agent writes the reason
}

// DataObstacle returns why a unit waits for its data, or "".
func DataObstacle(s *agent.UnitStatus) string {
	if data := s.Data(); data != nil {
		return data.Unavailable
	}
	return ""
}

// Stranded reports whether a unit waits for data that is unlikely to be back soon.
func Stranded(s *agent.UnitStatus) bool {
	return s.Phase == agent.Waiting && s.Data() != nil && s.Data().Reason != ""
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
