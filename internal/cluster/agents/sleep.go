package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// Sleep has three steps:
//
//  1. The agent stops an idle unit, and reports the phase Stopped with the reason Asleep.
//  2. The unit controller unbinds it, and sets Asleep in the same write, which hides it from the scheduler.
//  3. A dial clears that field: see wakers.

// minSleepAfter leaves the connection that has woken a unit the time to arrive.
const minSleepAfter = time.Second

func validateSleep(n *agent.Needs) error {
	switch {
	case n.SleepAfter == 0:
		return nil
	case n.SleepAfter < minSleepAfter || n.SleepAfter > maxTimeout:
		return fmt.Errorf("it sleeps after %s, want between %s and %.0fh, or 0 for never", n.SleepAfter, minSleepAfter, maxTimeout.Hours())
	case !slices.ContainsFunc(n.Ports, func(p agent.Port) bool { return !p.UDP }):
		return errors.New("it has SleepAfter but no TCP port, so nothing could wake it: add one to Ports")
	case n.Gang != "":
		return errors.New("it has both SleepAfter and a gang, whose members run together: remove one of them")
	}
	return nil
}

// fallAsleep marks a unit that is being released, if its agent has stopped it for being idle.
func fallAsleep(s *agent.UnitStatus) {
	if s.Reason == agentapi.Asleep && s.StartedAt != nil {
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep, e.Sleeps = true, e.Sleeps+1 })
	}
}

// reviewSleep ends a sleep that the unit's needs no longer allow. A suspension replaces it, so the unit starts when it is resumed.
func reviewSleep(s *agent.UnitStatus, c circumstances, now time.Time) {
	switch {
	case !s.Asleep():
	case s.Ended():
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep = false })
	case c.suspended:
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep = false })
		s.Reason, s.Message = "Suspended", "the unit was suspended"
	case !c.sleeps:
		wake(s, "the unit may no longer sleep", now)
	}
}

// wakeIfStranded wakes an idle unit of a pool whose data is out of reach, so that it gets new data elsewhere. A claim would otherwise
// pin it to an agent on which it cannot start. s follows the record already, whose current copy may be nil.
func (r *dataController) wakeIfStranded(ctx context.Context, s *agent.UnitStatus, current *agentapi.DataCopy, needs *agent.Needs) error {
	if !s.Asleep() || current == nil || s.Data().Pinned {
		return nil
	}
	access, err := r.access(ctx, current, needs, false)
	if access.why != "" {
		wake(s, access.why, time.Now())
	}
	return err
}

// wake returns a sleeping unit to the queue. Its wait counts from now.
func wake(s *agent.UnitStatus, why string, now time.Time) {
	changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep = false })
	s.Reason, s.Message, s.QueuedAt = agentapi.Waking, why, new(metav1.NewTime(now))
}
