package unitstatus

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// The reasons of a waiting unit that are not those of a stop.
const (
	ReasonUnschedulable = "Unschedulable"
	ReasonRetrying      = "Retrying"
)

// Event is something that the control plane does to a unit.
type Event interface {
	applies(s *agent.UnitStatus) bool
	apply(s *agent.UnitStatus, now time.Time)
}

// Apply returns a status after some events, which become one write. It fails if one of them does not apply in the unit's state.
func Apply(s agent.UnitStatus, now time.Time, events ...Event) (agent.UnitStatus, error) {
	for _, e := range events {
		if !e.applies(&s) {
			return agent.UnitStatus{}, fmt.Errorf("the event %T does not apply to a unit that is %s", e, Of(&s))
		}
		e.apply(&s, now)
	}
	return s, nil
}

// Bind gives a unit an agent.
type Bind struct {
	Agent       string
	Fence       int64
	Needs       *agent.Needs
	Predecessor types.UID         // may be empty
	Data        *agent.DataStatus // nil if it keeps none
}

func (Bind) applies(s *agent.UnitStatus) bool {
	return Is(s, unitstate.Queued|unitstate.Waking|unitstate.Suspended) && !AwaitsRetry(s)
}

func (ev Bind) apply(s *agent.UnitStatus, _ time.Time) {
	s.Phase, s.Agent, s.Fence, s.Policy = agent.Bound, ev.Agent, ev.Fence, ev.Needs.Policy
	s.Reason, s.Message = "", ""
	copyNeeds(s, ev.Needs)
	if !ev.Needs.Peers {
		setGroup(s, "")
	}
	if s.Keelson != nil || ev.Predecessor != "" || ev.Data != nil {
		changeExtended(s, func(e *agent.ExtendedStatus) { e.Predecessor, e.Data, e.Devices = ev.Predecessor, ev.Data, nil })
	}
}

// GrantDevices gives a unit the IDs of its devices, by resource.
type GrantDevices struct{ IDs map[string][]string }

func (GrantDevices) applies(s *agent.UnitStatus) bool { return Is(s, unitstate.Bound) }

func (ev GrantDevices) apply(s *agent.UnitStatus, _ time.Time) {
	changeExtended(s, func(e *agent.ExtendedStatus) { e.Devices = ev.IDs })
}

// TakeOver lets a unit start whose predecessor has stopped.
type TakeOver struct{}

func (TakeOver) applies(s *agent.UnitStatus) bool { return Is(s, unitstate.Bound) }

func (TakeOver) apply(s *agent.UnitStatus, now time.Time) {
	changeExtended(s, func(e *agent.ExtendedStatus) { e.Predecessor = "" })
	if s.Keelson.Prepared { // see waitDeadline
		s.QueuedAt = new(metav1.NewTime(now))
	}
}

// Evict takes a unit off its agent, unless it is leaving or has left. The texts are only informational.
type Evict struct{ Reason, Message string }

func (Evict) applies(*agent.UnitStatus) bool { return true }

func (ev Evict) apply(s *agent.UnitStatus, _ time.Time) { evict(s, ev.Reason, ev.Message) }

// Evacuate is Evict for a unit whose agent is drained.
type Evacuate struct{}

func (Evacuate) applies(*agent.UnitStatus) bool { return true }

func (Evacuate) apply(s *agent.UnitStatus, _ time.Time) { evacuate(s) }

// Wake returns a sleeping unit to the queue, ahead of others.
type Wake struct{ Why string }

func (Wake) applies(s *agent.UnitStatus) bool { return Is(s, unitstate.Asleep) }

func (ev Wake) apply(s *agent.UnitStatus, now time.Time) { wake(s, ev.Why, now) }

// FailGang ends a unit because another member of its gang has ended.
type FailGang struct{ Why string }

func (FailGang) applies(s *agent.UnitStatus) bool { return Is(s, unitstate.Waiting|unitstate.Active) }

func (ev FailGang) apply(s *agent.UnitStatus, _ time.Time) {
	if requestStop(s, unitstate.CauseGangFailed, "", ev.Why); !Holds(s) {
		s.Phase = agent.Failed
		setCause(s, unitstate.CauseGangFailed, ev.Why)
	}
}

// RestartGang is Evict for a member of a whole gang whose run was interrupted.
type RestartGang struct{}

func (RestartGang) applies(*agent.UnitStatus) bool { return true }

func (RestartGang) apply(s *agent.UnitStatus, _ time.Time) { restartGang(s) }

func restartGang(s *agent.UnitStatus) {
	evict(s, unitstate.ReasonGangRestarts, "the unit was interrupted, so its whole gang starts again")
}

// ReleaseGang lets a unit be placed again, now that the rest of its gang has stopped.
type ReleaseGang struct{}

func (ReleaseGang) applies(s *agent.UnitStatus) bool {
	return Is(s, unitstate.Waiting|unitstate.Active)
}

func (ReleaseGang) apply(s *agent.UnitStatus, _ time.Time) {
	changeExtended(s, func(e *agent.ExtendedStatus) { e.GangFence = 0 })
}

// LocateData tells a unit where its lasting data is.
type LocateData struct {
	Data        agent.DataStatus
	RestartWait bool // the wait so far does not count
}

// The data of an ended unit can still move.
func (ev LocateData) applies(s *agent.UnitStatus) bool {
	return !s.Ended() || (s.Data() != nil && ev.Data.Generation > s.Data().Generation)
}

func (ev LocateData) apply(s *agent.UnitStatus, now time.Time) {
	changeExtended(s, func(e *agent.ExtendedStatus) { e.Data = &ev.Data })
	if ev.RestartWait {
		s.QueuedAt = new(metav1.NewTime(now))
	}
}

// Obstruct shows what keeps a unit from being placed, instead of the previous obstacle. Empty means nothing.
type Obstruct struct{ Why string }

func (Obstruct) applies(s *agent.UnitStatus) bool { return Is(s, unitstate.InQueue) }

func (ev Obstruct) apply(s *agent.UnitStatus, _ time.Time) {
	const separator, maxBytes = "; it cannot be placed: ", 1024 // the message of the latest stop stays in front
	if s.Reason == ReasonUnschedulable && CauseOf(s) != unitstate.CauseEvicted {
		s.Reason, s.Message = "", ""
	}
	s.Message, _, _ = strings.Cut(s.Message, separator)
	switch why := strings.ToValidUTF8(ev.Why[:min(len(ev.Why), maxBytes)], ""); {
	case why == "":
	case s.Reason == "":
		s.Reason, s.Message = ReasonUnschedulable, why
	default:
		s.Message += separator + why
	}
}

// Note replaces a unit's message.
type Note struct{ Message string }

func (Note) applies(s *agent.UnitStatus) bool { return !s.Ended() }

func (ev Note) apply(s *agent.UnitStatus, _ time.Time) { s.Message = ev.Message }

// requestStop asks a bound unit's agent to stop it. That is not needed if the agent cannot start it without a write, which would
// conflict with this one. Every stop that the control plane decides begins here. The reason defaults to the cause.
func requestStop(s *agent.UnitStatus, cause unitstate.Cause, reason, message string) {
	switch {
	case Is(s, unitstate.Bound) && (s.StartedAt == nil || s.Policy.OnLost == agent.Exclusive):
		s.Phase = agent.Stopped
	case Is(s, unitstate.Active):
		s.Phase = agent.Stopping
	default:
		return
	}
	setCause(s, cause, message)
	s.Ready, s.Reason = false, cmp.Or(reason, s.Reason)
}

func evict(s *agent.UnitStatus, reason, message string) {
	requestStop(s, unitstate.CauseEvicted, reason, message)
}

func evacuate(s *agent.UnitStatus) {
	evict(s, unitstate.ReasonEvacuated, s.Agent+" is being evacuated")
}

// Equal reports whether two statuses are the same when they are stored.
func Equal(a, b *agent.UnitStatus) bool {
	return *a == *b || (a.Phase == b.Phase && equality.Semantic.DeepEqual(*a, *b))
}
