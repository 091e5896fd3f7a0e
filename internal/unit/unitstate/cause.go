package unitstate

import (
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// Cause is a value of agent.ExtendedStatus.Cause.
type Cause string

// The causes. Each but CauseResumed is also the reason by which release 2ca0ad0b knows it.
const (
	CauseEvicted      Cause = "Evicted" // by the control plane or a client, with any reason
	CauseCanceled     Cause = "Canceled"
	CauseSuspended    Cause = agentapi.Suspended
	CauseResumed      Cause = "Resumed"
	CauseAsleep       Cause = agentapi.Asleep
	CauseWaking       Cause = agentapi.Waking
	CauseGangFailed   Cause = agentapi.GangFailed
	CauseWaitTimedOut Cause = "WaitTimedOut"
)

// CauseOf returns why a unit stops, waits or has ended. It is empty if the unit is new or active, or if its run has ended by itself.
func CauseOf(s *agent.UnitStatus) Cause {
	if s.Keelson != nil && s.Keelson.Cause != "" {
		return Cause(s.Keelson.Cause)
	}
	return impliedCause(s)
}

// impliedCause reads a status as release 2ca0ad0b does, whose members store no cause.
func impliedCause(s *agent.UnitStatus) Cause {
	switch cause := Cause(s.Reason); cause {
	case CauseCanceled, CauseSuspended, CauseAsleep, CauseWaking, CauseGangFailed, CauseWaitTimedOut:
		return cause
	}
	if s.Phase == agent.Stopping {
		return CauseEvicted
	}
	return ""
}

// Failure returns the reason with which the agent has reported a failure of the latest run or preparation, or "".
func Failure(s *agent.UnitStatus) string {
	if CauseOf(s) != "" || !agentapi.IsFailure(s.Reason) {
		return ""
	}
	return s.Reason
}

// causeAfter returns ExtendedStatus.Cause after a write. Events bring their own, and agents and clients have none.
func causeAfter(was, now *agent.UnitStatus) Cause {
	switch given := Cause(Extended(now).Cause); {
	case Is(now, Active|Succeeded):
		return ""
	case given != "" || now.Phase == was.Phase:
		return given
	case now.Phase == agent.Stopping:
		return CauseEvicted
	}
	return impliedCause(now)
}

// setCause gives a status a cause, and the reason of the same name.
func setCause(s *agent.UnitStatus, cause Cause, message string) {
	s.Reason, s.Message = string(cause), message
	if Extended(s).Cause != string(cause) {
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Cause = string(cause) })
	}
}

// Misleads reports whether a client's eviction would pass for something else. A conversion may have dropped its cause, and for the
// reasons of sleep, a member of release 2ca0ad0b would return a start or let the unit jump the queue.
func Misleads(s *agent.UnitStatus) bool {
	return CauseOf(s) != CauseEvicted || impliedCause(s) == CauseAsleep || impliedCause(s) == CauseWaking
}

// DescribeStop returns when, where and why a run has ended.
func DescribeStop(stop *agent.Stop) string {
	why := stop.Reason
	if stop.ExitCode != 0 {
		why += fmt.Sprintf(" with exit code %d", stop.ExitCode)
	}
	return fmt.Sprintf("%s on %s, start %d: %s: %s", stop.At.UTC().Format(time.RFC3339), stop.Agent, stop.Start, why, stop.Message)
}
