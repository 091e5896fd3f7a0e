package unitstatus

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// waitDeadline returns when a unit exceeds Needs.WaitTimeout, unless that is not being counted.
func waitDeadline(s *agent.UnitStatus, c *Observe) (deadline time.Time, counts bool) {
	waits := (Is(s, unitstate.InQueue) && !Moving(s)) || (s.Phase == agent.Bound && s.StartedAt == nil)
	exempt := c.Needs.WaitTimeout <= 0 || !waits
	if exempt || (HasPredecessor(s) && s.Keelson.Prepared) { // it is then up to its set
		return time.Time{}, false
	}
	since := c.Created
	if s.QueuedAt != nil {
		since = s.QueuedAt.Time
	}
	// Times are stored in whole seconds, and a unit never fails early.
	return since.Truncate(time.Second).Add(time.Second + c.Needs.WaitTimeout), true
}

// endWait fails a unit that has exceeded Needs.WaitTimeout. One that is bound needs no request to stop, since its agent cannot start it
// without a write, which would conflict with this one.
func endWait(s *agent.UnitStatus, c *Observe, now time.Time) {
	if deadline, counts := waitDeadline(s, c); !counts || now.Before(deadline) {
		return
	}
	why := cmp.Or(s.Message, "it was still in the queue")
	if s.Agent != "" {
		why = cmp.Or(c.Why, AwaitedStart(s))
	}
	s.Phase = agent.Failed
	setCause(s, unitstate.CauseWaitTimedOut, fmt.Sprintf("the unit did not start within %s: %s", c.Needs.WaitTimeout, why))
}

// AwaitedStart returns what a unit in the phase Bound waits for.
func AwaitedStart(s *agent.UnitStatus) string {
	switch e := Extended(s); {
	case e.Prepared && e.Predecessor != "":
		return "it is prepared, and waits until its predecessor on " + s.Agent + " has stopped"
	case Is(s, unitstate.HeldBack):
		return s.Message
	case Is(s, unitstate.Preparing):
		return strings.TrimSuffix(s.Agent+" is preparing it: "+s.Message, ": ")
	case s.Reason == unitstate.ReasonPrepareFailed:
		return s.Agent + " has failed to prepare it: " + s.Message
	case s.Reason != "" && s.StartedAt != nil:
		return fmt.Sprintf("%s has yet to restart it; start %d ended with: %s", s.Agent, s.Starts, cmp.Or(s.Message, s.Reason))
	case s.Reason != "":
		return s.Agent + " has yet to start it: " + cmp.Or(s.Message, s.Reason)
	}
	return s.Agent + " has yet to start it"
}
