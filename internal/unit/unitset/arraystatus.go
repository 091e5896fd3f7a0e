package unitset

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// The counts of an array are written at most once in recordInterval, plus recordDelayPerByte for the size of its record.
const (
	recordInterval     = time.Second
	recordDelayPerByte = 10 * time.Microsecond
)

// reasonOf returns the reason of the condition Progressing, or "".
func reasonOf(s *status) string {
	if c := meta.FindStatusCondition(s.Conditions, agentapi.Progressing); c != nil {
		return c.Reason
	}
	return ""
}

// report completes the status. It keeps the stored one for a while if only the counts have changed.
func (a *array) report(reason string) {
	s, stored := &a.status, a.set.Status.Array
	s.Array = &agent.ArrayStatus{
		Succeeded: int32(a.next.succeeded.Len()), SucceededIndexes: a.next.succeeded.String(),
		Failed: int32(a.next.failed.Len()), FailedIndexes: a.next.failed.String(),
	}
	a.setConditions(reason)
	if s.DesiredReplicas = min(s.DesiredReplicas, int32(a.completions)-s.Array.Succeeded-s.Array.Failed); reason != agentapi.Running {
		s.DesiredReplicas = 0
	}
	if stored != nil {
		if s.Array.UpdatedAt = stored.UpdatedAt; !a.statusChanged() {
			return
		}
		size := time.Duration(len(stored.SucceededIndexes) + len(stored.FailedIndexes))
		interval := recordInterval + (size * recordDelayPerByte).Truncate(time.Second)
		if left := remaining(&stored.UpdatedAt, interval, a.now); left > 0 && !a.rolloutChanged() {
			*s = a.set.Status
			s.Conditions = slices.Clone(s.Conditions)
			a.wake(left)
			return
		}
	}
	s.Array.UpdatedAt = *stamp(a.now)
}

// setConditions gives Updated the meaning that lets summarize, and clients that do not know arrays, wait for success.
func (a *array) setConditions(reason string) {
	message := a.describe(reason)
	if hasEnded(a.was) { // the units that the message names may have expired
		message = meta.FindStatusCondition(a.set.Status.Conditions, agentapi.Progressing).Message
	}
	progressing, updated := metav1.ConditionTrue, metav1.ConditionFalse
	switch {
	case reason == agentapi.Complete:
		updated = metav1.ConditionTrue
		a.setCondition(agentapi.Complete, metav1.ConditionTrue, reason, message)
	case hasEnded(reason):
		progressing = metav1.ConditionFalse
		a.setCondition(agentapi.Failed, metav1.ConditionTrue, reason, message)
	case reason == agentapi.Suspended:
		progressing = metav1.ConditionUnknown
	}
	a.setCondition(agentapi.Progressing, progressing, reason, message)
	a.setCondition(agentapi.Updated, updated, reason, message)
}

// describe returns the array's progress, and what holds it up.
func (a *array) describe(reason string) string {
	waiting := filter(a.pending, func(m *member) bool { return m.active() && m.status.Agent == "" })
	text := fmt.Sprintf("%d of %d indexes have succeeded", a.next.succeeded.Len(), a.completions) + describeGroups([]group{
		{n: int32(a.next.failed.Len()), state: "failed"},
		{n: count(a.pending, func(m *member) bool { return unitstatus.Holds(m.status) }), state: "on agents"},
		{n: int32(len(waiting)), state: "waiting"},
	})

	explained := slices.IndexFunc(waiting, func(m *member) bool { return m.status.Message != "" })
	deleted := slices.IndexFunc(a.pending, func(m *member) bool { return m.deleted && !isHeld(m.unit) })
	switch limit := int(a.set.Spec.MaxFailedIndexes); {
	case a.next.failed.Len() > limit:
		text += fmt.Sprintf("; maxFailedIndexes is %d", limit)
	case reason != agentapi.Running:
	case a.status.DesiredReplicas == 0:
		text += "; no further index starts, since replicas is 0"
	case a.backlogged():
		text += "; no further index starts until finished units have been archived and deleted"
	case deleted >= 0:
		text += fmt.Sprintf("; %s starts again when its deletion is complete", a.pending[deleted].unit.GetName())
	case explained >= 0:
		text += fmt.Sprintf("; %s waits: %s", waiting[explained].unit.GetName(), abbreviate(waiting[explained].status.Message))
	}
	if len(a.failures) > 0 {
		text += "; " + slices.MinFunc(a.failures, byCause).describeEnd()
	}
	return text
}

// byCause sorts first the unit whose failure may have caused the others.
func byCause(a, b *member) int {
	rank := func(m *member) int {
		return slices.Index([]bool{unitstatus.CauseOf(m.status) != unitstate.CauseGangFailed, true}, true)
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), a.endedAt().Compare(b.endedAt()), cmp.Compare(a.unit.GetName(), b.unit.GetName()))
}

// describeEnd is describeFailure for a unit that may never have had an agent.
func (m *member) describeEnd() string {
	if m.is(unitstate.Failed) && m.status.Agent != "" {
		return m.describeFailure()
	}
	return m.unit.GetName() + " has ended: " + abbreviate(cmp.Or(m.status.Message, m.status.Reason))
}

// describeArray returns the cell of an array in the column Rollout, such as "Running (37/100, 2 failed)".
func describeArray(obj kind.Instance, reason string) string {
	s := cmp.Or(*fieldOf[*agent.ArrayStatus](obj, "Status", "Array"), &agent.ArrayStatus{})
	text := fmt.Sprintf("%s (%d/%d", reason, s.Succeeded, *completionsOf(obj))
	if s.Failed > 0 {
		text += fmt.Sprintf(", %d failed", s.Failed)
	}
	return text + ")"
}
