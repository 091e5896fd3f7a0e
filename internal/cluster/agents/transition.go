package agents

import (
	"cmp"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

const reasonLost = "AgentLost"

// presence is what the control plane concludes about an agent.
type presence int

const (
	present presence = iota
	silent           // it has timed out, but no other agent shows that the control plane is reachable
	lost
	gone // it has left, was deleted or no longer runs the kind, so no unit waits for it
)

// circumstances are what decides a declared unit's next status.
type circumstances struct {
	deleted, canceled, suspended, evacuated, reassigned bool

	keepsFailing bool   // in place, and another agent has room
	outdated     string // what its agent would ignore, as after a rollback

	gangFence int64 // the store's revision if the unit has Needs.WholeGang, and otherwise 0

	created     time.Time
	waitTimeout time.Duration
	retryLimit  int32
	sleeps      bool

	agent  presence
	why    string // the agent is not present
	fenced bool   // the unit's session has expired, and its grace period has passed since
}

// holds reports whether a unit holds resources of an agent.
func holds(s *agent.UnitStatus) bool { return s.Agent != "" && !s.Ended() }

// transition returns the next status of a declared unit. The write completes it with extend.
func transition(s agent.UnitStatus, c circumstances, now time.Time) agent.UnitStatus {
	if holds(&s) {
		switch {
		case c.deleted:
			requestStop(&s, "Deleted", "the unit was deleted")
		case c.canceled:
			requestStop(&s, "Canceled", "the unit was canceled")
		case c.suspended:
			requestStop(&s, "Suspended", "the unit was suspended")
		case c.evacuated:
			requestEvacuation(&s)
		case c.reassigned:
			requestStop(&s, "Reassigned", "the unit needs another agent")
		case c.agent == gone:
			requestStop(&s, "AgentGone", c.why)
		case c.outdated != "":
			requestStop(&s, "AgentOutdated", c.outdated)
		case c.gangFence != 0 && restartsAlone(&s):
			requestStop(&s, reasonGangRestarts, "the unit was interrupted, so its whole gang starts again")
		case c.keepsFailing && !exhausted(&s):
			requestStop(&s, "KeepsFailing", "the unit keeps failing on "+s.Agent+": "+s.Message)
		}
		if s.AgentLost = c.agent == silent || c.agent == lost; abandoned(&s, c) {
			requestStop(&s, reasonLost, cmp.Or(c.why, "the session of "+s.Agent+" has expired"))
			s.Phase = agent.Stopped
		}
		if s.Phase == agent.Stopped || s.Phase == agent.Bound && exhausted(&s) {
			release(&s, c, now)
		}
	} else if !s.Ended() && (c.canceled || c.deleted) {
		s.Phase, s.Reason, s.Message = agent.Canceled, "Canceled", "the unit was canceled"
	} else if !s.Ended() && c.suspended {
		s.Reason, s.Message = "Suspended", "the unit was suspended"
	} else if !s.Ended() && s.Reason == "Suspended" {
		resume(&s, c, now)
	}
	reviewSleep(&s, c, now)
	if s.Phase == agent.Waiting {
		endBackoff(&s, now)
	}
	endWait(&s, c, now)
	complete(&s, now)
	return s
}

// untilDue returns how long it takes until time alone changes a status that transition has returned, or 0 for never.
func untilDue(s *agent.UnitStatus, c circumstances, now time.Time) time.Duration {
	if s.Phase == agent.Waiting && backingOff(s) {
		return s.Keelson.RetryAt.Sub(now)
	}
	if deadline, counts := waitDeadline(s, c); counts {
		return deadline.Sub(now)
	}
	return 0
}

// resume ends the suspension of a waiting unit, whose wait then counts from the beginning.
func resume(s *agent.UnitStatus, c circumstances, now time.Time) {
	s.Reason, s.Message, s.QueuedAt = "", "", new(metav1.NewTime(now))
	if backingOff(s) {
		describeRetry(s, c.retryLimit)
	}
}

// requestStop asks a bound unit's agent to stop it. That is not needed if the agent cannot start it without a write, which would
// conflict with this one.
func requestStop(s *agent.UnitStatus, reason, message string) {
	switch {
	case s.Phase == agent.Bound && (s.StartedAt == nil || s.Policy.OnLost == agent.Exclusive):
		s.Phase = agent.Stopped
	case s.Phase == agent.Bound || s.Phase == agent.Running:
		s.Phase = agent.Stopping
	default:
		return
	}
	s.Ready, s.Reason, s.Message = false, reason, message
}

func requestEvacuation(s *agent.UnitStatus) {
	requestStop(s, "Evacuated", s.Agent+" is being evacuated")
}

// abandoned reports whether a unit counts as stopped without its agent's confirmation.
func abandoned(s *agent.UnitStatus, c circumstances) bool {
	switch {
	case s.Session != "": // whatever has become of the agent's object, name or certificate
		return c.fenced
	case s.Phase == agent.Stopping:
		return c.agent != present
	}
	return c.agent == lost && (s.Policy.OnLost != agent.Stay || s.StartedAt == nil)
}

func exhausted(s *agent.UnitStatus) bool {
	return agentapi.StartsExhausted(s.Policy.MaxStarts, s.Starts, extendedOf(s).Sleeps)
}

// release ends a stopped unit, or returns it to the queue.
func release(s *agent.UnitStatus, c circumstances, now time.Time) {
	s.Ready, s.AgentLost, s.Session = false, false, ""
	s.Reason, s.Message = cmp.Or(s.Reason, "Evicted"), cmp.Or(s.Message, "the unit was evicted")
	fallAsleep(s)
	switch {
	case c.canceled || c.deleted:
		s.Phase = agent.Canceled
	case s.Reason == reasonGangFailed:
		s.Phase = agent.Failed
	case exhausted(s):
		s.Phase = agent.Failed
		s.Message = fmt.Sprintf("%s, and no start is left (the limit is %d)", s.Message, s.Policy.MaxStarts)
	default:
		*s = agent.UnitStatus{
			Phase: agent.Waiting, Reason: s.Reason, Message: s.Message, Starts: s.Starts,
			QueuedAt: new(metav1.NewTime(now)), Keelson: s.Keelson,
		}
		if backingOff(s) {
			describeRetry(s, c.retryLimit)
		}
		if c.gangFence != 0 {
			changeExtended(s, func(e *agent.ExtendedStatus) { e.GangStarts, e.GangFence = s.Starts, c.gangFence })
		}
	}
}
