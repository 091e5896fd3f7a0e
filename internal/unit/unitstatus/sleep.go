package unitstatus

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// Sleep has three steps:
//
//  1. The agent stops an idle unit, and reports the phase Stopped with the reason Asleep.
//  2. The unit controller unbinds it, and sets Asleep in the same write, which hides it from the scheduler.
//  3. A dial sends Wake.
//
// With the binding, the start and the saved log, a cycle takes six writes. Merging the first two steps, or Wake and Bind, would hide a
// phase or a reason from watchers, and do the work of the controller or the scheduler in whichever member has received the request.
// ExtendedStatus.NoOutput cannot replace an empty log: a member of release 8f0d9d3b rejects every edit of a sleeping unit that has it.

// Sleeps reports whether a unit is asleep, or is about to be unbound for that.
func Sleeps(s *agent.UnitStatus) bool { return Is(s, unitstate.Asleep|unitstate.FallingAsleep) }

// ReadyAfterSleep reports whether a unit has been ready since it woke. It counted while it slept, so minReadySeconds does not apply again.
func ReadyAfterSleep(s *agent.UnitStatus) bool {
	return s.AvailableAt != nil && JustWoken(s, s.AvailableAt.Time)
}

// BeginAsleep makes the status of a new unit that of one which has just fallen asleep, so that every release wakes it like any other. Its
// last stop has no agent and no start.
func BeginAsleep(s *agent.UnitStatus, now time.Time) {
	const why = "the unit was created asleep"
	setCause(s, unitstate.CauseAsleep, why)
	changeExtended(s, func(e *agent.ExtendedStatus) {
		e.Asleep, e.LastStop = true, &agent.Stop{Reason: unitstate.ReasonAsleep, Message: why, At: metav1.NewTime(now)}
	})
}

// fallAsleep marks a unit that is being released, if its agent has stopped it for being idle.
func fallAsleep(s *agent.UnitStatus) {
	switch {
	case !Is(s, unitstate.FallingAsleep):
	case s.StartedAt != nil:
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep, e.Sleeps = true, e.Sleeps+1 })
	case Extended(s).Sleeps > 0: // it was woken and could not be prepared, so it has no start to get back
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep = true })
	}
}

// reviewSleep ends a sleep that the unit's needs no longer allow. A suspension replaces it, so the unit starts when it is resumed.
func reviewSleep(s *agent.UnitStatus, c *Observe, now time.Time) {
	switch {
	case !s.Asleep():
	case s.Ended():
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep = false })
	case c.Needs.Suspended:
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep = false })
		setCause(s, unitstate.CauseSuspended, "the unit was suspended")
	case c.Needs.SleepAfter <= 0:
		wake(s, "the unit may no longer sleep", now)
	case c.KeptAwake:
		wake(s, "its set keeps the unit awake", now)
	}
}

// wake returns a sleeping unit to the queue. Its wait counts from now.
func wake(s *agent.UnitStatus, why string, now time.Time) {
	changeExtended(s, func(e *agent.ExtendedStatus) { e.Asleep = false })
	setCause(s, unitstate.CauseWaking, why)
	s.QueuedAt = new(metav1.NewTime(now))
}
