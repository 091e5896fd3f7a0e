package agents

import (
	"cmp"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
)

const (
	reasonWaitTimedOut = "WaitTimedOut"

	// minDuration catches a number of seconds that was given as a time.Duration.
	minDuration = time.Millisecond
	maxTimeout  = 365 * 24 * time.Hour
)

func validateTimeouts(n *agent.Needs) error {
	return cmp.Or(
		validateDuration("timeout", n.Timeout, maxTimeout, "none"),
		validateDuration("timeout for waiting", n.WaitTimeout, maxTimeout, "none"),
	)
}

func validateDuration(name string, d, ceiling time.Duration, zero string) error {
	if d != 0 && (d < minDuration || d > ceiling) {
		return fmt.Errorf("its %s is %s, want between %s and %.0fh, or 0 for %s", name, d, minDuration, ceiling.Hours(), zero)
	}
	return nil
}

// waitDeadline returns when a unit exceeds Needs.WaitTimeout, unless that is not being counted.
func waitDeadline(s *agent.UnitStatus, c circumstances) (deadline time.Time, counts bool) {
	waits := queued(s) || s.Phase == agent.Bound && s.StartedAt == nil
	if c.waitTimeout <= 0 || !waits || hasPredecessor(s) && s.Keelson.Prepared { // it is then up to its set
		return time.Time{}, false
	}
	since := c.created
	if s.QueuedAt != nil {
		since = s.QueuedAt.Time
	}
	// Times are stored in whole seconds, and a unit never fails early.
	return since.Truncate(time.Second).Add(time.Second + c.waitTimeout), true
}

// endWait fails a unit that has exceeded Needs.WaitTimeout. One that is bound needs no request to stop, since its agent cannot start it
// without a write, which would conflict with this one.
func endWait(s *agent.UnitStatus, c circumstances, now time.Time) {
	if deadline, counts := waitDeadline(s, c); !counts || now.Before(deadline) {
		return
	}
	why := cmp.Or(s.Message, "it was still in the queue")
	if s.Agent != "" {
		why = cmp.Or(c.why, awaitedStart(s))
	}
	s.Phase, s.Reason = agent.Failed, reasonWaitTimedOut
	s.Message = fmt.Sprintf("the unit did not start within %s: %s", c.waitTimeout, why)
}
