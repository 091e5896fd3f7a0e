package agent

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// UnitStatus is the part of a unit's status that Keelson maintains. Use it as the status of a kind in [Units], or embed it
// in that status with the tag `json:",inline"`. The only change that other clients may make is to set Phase to Stopping,
// which evicts the unit.
type UnitStatus struct {
	// Phase is where the unit is in its life cycle. It is also a field selector.
	Phase Phase `json:"phase,omitempty"`

	// Agent is the name of the agent that the unit is bound to. An ended unit keeps it. It is also a field selector.
	Agent string `json:"agent,omitempty"`

	// Fence identifies the binding, and is greater for each later one. Pass it to outside systems as a fencing token. The API rejects a
	// status that is written with an earlier one.
	Fence int64 `json:"fence,omitempty"`

	// Ready is set when the unit starts, or by the unit itself if its policy has ReportsReady. See Available.
	Ready bool `json:"ready,omitempty"`

	// AgentLost means that the unit stays with an agent that is lost, so the other fields may be out of date.
	AgentLost bool `json:"agentLost,omitempty"`

	// Reason and Message explain the latest stop, such as Error, Preempted or AgentLost, until the unit is placed or started again.
	// See LastStop. If a waiting unit would not fit even on idle agents, Message also says why, and Reason defaults to Unschedulable.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`

	// ExitCode is the exit code of the latest run, if its error has a method ExitCode, as exec.ExitError does.
	ExitCode int32 `json:"exitCode,omitempty"`

	// Starts counts the starts on all agents. Several starts on an offline agent may count as one.
	Starts int32 `json:"starts,omitempty"`

	// StartedGeneration is the metadata.generation with which the unit was last started.
	StartedGeneration int64 `json:"startedGeneration,omitempty"`

	// QueuedAt is when the unit was last unbound, and StartedAt is its latest start in this binding.
	QueuedAt  *metav1.Time `json:"queuedAt,omitempty"`
	StartedAt *metav1.Time `json:"startedAt,omitempty"`
	EndedAt   *metav1.Time `json:"endedAt,omitempty"`

	// AvailableAt is when the control plane last saw the unit become available. It is nil while the unit is not.
	AvailableAt *metav1.Time `json:"availableAt,omitempty"`

	// Policy is the policy that the application declared when the unit was bound.
	Policy Policy `json:"policy,omitempty,omitzero"`

	// Session is the agent's session under which an Exclusive unit may be running.
	Session string `json:"session,omitempty"`

	// Keelson has further fields, and may be nil. A write that omits it keeps the stored value.
	Keelson *ExtendedStatus `json:"keelson,omitempty"`
}

// Ended reports whether the unit has succeeded, failed or was canceled. It then holds no resources and never runs again.
func (s UnitStatus) Ended() bool {
	return s.Phase == Succeeded || s.Phase == Failed || s.Phase == Canceled
}

// Available reports whether the unit is running and ready, on an agent that is not lost.
func (s UnitStatus) Available() bool { return s.Phase == Running && s.Ready && !s.AgentLost }

// facts returns the facts that determine the state of a unit that has an agent. It does not distinguish all waiting states.
func (s *UnitStatus) facts() unitstate.Facts {
	f := unitstate.Facts{Phase: string(s.Phase), Reason: s.Reason, Ready: s.Ready, HasStarted: s.StartedAt != nil}
	if s.Keelson != nil {
		f.StoredCause = s.Keelson.Cause
	}
	return f
}

// is reports whether a unit is in one of the given states.
func (s *UnitStatus) is(states unitstate.State) bool { return new(s.facts()).State().In(states) }

// Phase is where a unit is in its life cycle. A unit holds its agent's resources from Bound to Stopped.
type Phase string

// The phases of a unit.
const (
	Waiting   Phase = "Waiting"   // it has no agent
	Bound     Phase = "Bound"     // its agent is about to start or restart it
	Running   Phase = "Running"   // its agent has started it
	Stopping  Phase = "Stopping"  // its agent was asked to stop it
	Stopped   Phase = "Stopped"   // its agent has given it up; the control plane is about to unbind or end it
	Succeeded Phase = "Succeeded" // its function returned nil
	Failed    Phase = "Failed"    // its function returned an error, or it was interrupted and has no starts left
	Canceled  Phase = "Canceled"  // the application canceled it
)

// Policy specifies how a unit is run. The zero value is a job that runs until it ends, and starts over if it is interrupted.
type Policy struct {
	// OnLost specifies what happens when the unit's agent is lost. Empty means Move.
	OnLost LossPolicy `json:"onLost,omitempty"`

	// Restart specifies whether the agent runs the unit again when its function returns. Empty means that the unit ends.
	Restart RestartPolicy `json:"restart,omitempty"`

	// MaxStarts limits the starts for any reason, on all agents. 1 means at most once. Each start then needs the control plane.
	// A unit that has no start left is not restarted for a new spec, and cannot be suspended or reassigned. 0 means no limit.
	MaxStarts int32 `json:"maxStarts,omitempty"`

	// GraceSeconds is how long the unit may take to stop: at most a day, or an hour if it is Exclusive. 0 means 10. The grace period of a
	// deletion does not change it.
	GraceSeconds int32 `json:"graceSeconds,omitempty"`

	// ReportsReady means that the unit sets UnitStatus.Ready itself after each start, with Task.UpdateStatus.
	ReportsReady bool `json:"reportsReady,omitempty"`
}

// GracePeriod returns GraceSeconds, or its default.
func (p Policy) GracePeriod() time.Duration {
	if p.GraceSeconds <= 0 {
		return 10 * time.Second
	}
	return time.Duration(p.GraceSeconds) * time.Second
}

// LossPolicy specifies what happens to a unit whose agent is lost.
type LossPolicy string

const (
	// Move places the unit again. An agent that is only cut off keeps running it until it is back, so it can run twice.
	Move LossPolicy = "Move"

	// Stay waits for the agent, which also starts the unit when it restarts without reaching the control plane.
	Stay LossPolicy = "Stay"

	// Exclusive makes an agent that is cut off stop the unit, and places it again only after that. The unit never runs twice at
	// once, unless its agent is frozen or it outlives its grace period. A frozen agent stops it within a second of resuming, if its clock
	// shows the pause.
	Exclusive LossPolicy = "Exclusive"
)

// RestartPolicy specifies when an agent runs a unit again. It waits one second at first, and twice as long each time up to a minute.
type RestartPolicy string

const (
	// OnFailure restarts a unit whose function returns an error.
	OnFailure RestartPolicy = "OnFailure"

	// Always restarts a unit whenever its function returns, and when its spec changes.
	Always RestartPolicy = "Always"
)
