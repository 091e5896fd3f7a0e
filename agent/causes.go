package agent

import (
	"cmp"
	"errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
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
		deleted := classified{&interruption{"Deleted", "the unit was deleted"}, ErrDeleted}
		if agentapi.PlannedDeletion(unit) && active(s) {
			return planned{deleted}
		}
		return deleted
	}
	if s.Phase == Bound || s.Phase == Running {
		return nil
	}
	why := &interruption{cmp.Or(s.Reason, "Evicted"), cmp.Or(s.Message, "the unit was asked to stop")}
	cause := s.Reason // a member of release 2ca0ad0b stores no other
	if s.Keelson != nil {
		cause = cmp.Or(s.Keelson.Cause, cause)
	}
	class := ErrEvicted
	switch {
	case cause == string(Canceled) || s.Phase == Canceled:
		return classified{why, ErrCanceled}
	case cause == agentapi.Suspended:
		class = ErrSuspended
	}
	if s.Phase == Stopping { // also for a failed gang, whose other member a set may have removed
		return planned{classified{why, class}}
	}
	return classified{why, class}
}
