package agent

import (
	"cmp"
	"errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// The causes with which the context of Runner.Run is canceled, in addition to [ErrUnbound]. Test context.Cause with errors.Is.
// Its text begins with the reason in the unit's status, such as "Preempted:".
var (
	// ErrCanceled means that Needs.Canceled is set. The unit ends.
	ErrCanceled = errors.New("the unit was canceled")

	// ErrDeleted means that the unit was deleted.
	ErrDeleted = errors.New("the unit was deleted")

	// ErrSuspended means that Needs.Suspended is set. The unit may be resumed on any agent.
	ErrSuspended = errors.New("the unit was suspended")

	// ErrEvicted means that the unit loses its agent for any other reason, such as preemption, evacuation or an agent that leaves.
	ErrEvicted = errors.New("the unit was evicted")

	// ErrSpecChanged means that the unit restarts on this agent: with its new spec, for [Task.Restart], or by the command restart.
	ErrSpecChanged error = errSpecChanged

	// ErrTimedOut means that the run has exceeded Needs.Timeout. It counts as failed.
	ErrTimedOut = errors.New("the unit has timed out")

	// ErrUnhealthy means that the startup or liveness probe has failed. The run counts as failed.
	ErrUnhealthy = errors.New("the unit is unhealthy")

	// ErrAgentStopped means that the agent stops, and keeps the unit for its next start.
	ErrAgentStopped error = errAgentStopped

	// ErrSessionExpired means that the agent of an Exclusive unit is cut off. The unit may start elsewhere after its grace period.
	ErrSessionExpired error = errSessionExpired
)

// classified is an interruption that matches one of the exported causes, whatever its text.
type classified struct {
	*interruption
	class error
}

func (c classified) Unwrap() []error { return []error{c.interruption, c.class} }

// stopRequest returns why the control plane does not want a unit to run, or nil.
func stopRequest(unit kind.Instance, s *UnitStatus) error {
	if unit.GetDeletionTimestamp() != nil {
		why := interrupt(unitstate.ReasonDeleted, "the unit was deleted")
		why.meaning.Planned = agentapi.PlannedDeletion(unit) && s.is(unitstate.OnAgent)
		return classified{why, ErrDeleted}
	}
	if s.is(unitstate.Active) {
		return nil
	}
	cause, class := new(s.facts()).Cause(), ErrEvicted
	switch {
	case cause == unitstate.CauseCanceled || s.is(unitstate.Canceled):
		cause, class = unitstate.CauseCanceled, ErrCanceled
	case cause == unitstate.CauseSuspended:
		class = ErrSuspended
	case cause == unitstate.CauseAsleep, !unitstate.IsStop(string(cause)): // a client's reason under 2ca0ad0b, or a later release's cause
		cause = unitstate.CauseEvicted
	}
	why := interrupt(string(cause), cmp.Or(s.Message, "the unit was asked to stop"))
	why.reason = cmp.Or(s.Reason, unitstate.ReasonEvicted) // a client can set any reason, so it decides nothing
	why.meaning.Planned = why.meaning.Planned && s.is(unitstate.Stopping)
	return classified{why, class}
}
