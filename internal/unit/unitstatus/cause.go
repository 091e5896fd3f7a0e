package unitstatus

import (
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// CauseOf returns why a unit stops, waits or has ended: see unitstate.Facts.Cause.
func CauseOf(s *agent.UnitStatus) unitstate.Cause { return new(factsOf(s)).Cause() }

func impliedCause(s *agent.UnitStatus) unitstate.Cause { return new(factsOf(s)).ImpliedCause() }

// Failure returns the reason with which the agent has reported a failure of the latest run or preparation, or "".
func Failure(s *agent.UnitStatus) string {
	if CauseOf(s) != "" || !unitstate.IsFailure(s.Reason) {
		return ""
	}
	return s.Reason
}

// causeAfter returns ExtendedStatus.Cause after a write. Events bring their own, and agents and clients have none.
func causeAfter(was, now *agent.UnitStatus) unitstate.Cause {
	switch given := unitstate.Cause(Extended(now).Cause); {
	case Is(now, unitstate.Active|unitstate.Succeeded):
		return ""
	case given != "" || now.Phase == was.Phase:
		return given
	case now.Phase == agent.Stopping:
		return unitstate.CauseEvicted
	}
	return impliedCause(now)
}

// setCause gives a status a cause, and the reason of the same name.
func setCause(s *agent.UnitStatus, cause unitstate.Cause, message string) {
	s.Reason, s.Message = string(cause), message
	if Extended(s).Cause != string(cause) {
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Cause = string(cause) })
	}
}

// Misleads reports whether a client's eviction would be mistaken for something else. A conversion may have dropped its cause, and for the
// reasons of sleep, a member of release 2ca0ad0b would return a start or let the unit jump the queue.
func Misleads(s *agent.UnitStatus) bool {
	return CauseOf(s) != unitstate.CauseEvicted || impliedCause(s) == unitstate.CauseAsleep || impliedCause(s) == unitstate.CauseWaking
}

// DescribeStop returns when, where and why a run has ended.
func DescribeStop(stop *agent.Stop) string {
	why := stop.Reason
	if stop.ExitCode != 0 {
		why += fmt.Sprintf(" with exit code %d", stop.ExitCode)
	}
	if stop.Agent == "" { // see BeginAsleep
		return fmt.Sprintf("%s: %s: %s", stop.At.UTC().Format(time.RFC3339), why, stop.Message)
	}
	return fmt.Sprintf("%s on %s, start %d: %s: %s", stop.At.UTC().Format(time.RFC3339), stop.Agent, stop.Start, why, stop.Message)
}
