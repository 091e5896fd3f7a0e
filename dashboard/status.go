package dashboard

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// wireSpec is the part of any kind's spec that decides its health.
type wireSpec struct {
	Paused         bool
	Replicas       *int
	Type           string         // of a Service
	Selector       map[string]any // of a Service
	UpdateStrategy struct {
		Type          string
		RollingUpdate struct{ Partition int }
	}
}

// wireStatus is the part of any kind's status that decides its health.
type wireStatus struct {
	ObservedGeneration int64
	Conditions         []condition

	// The fields of a node.
	Allocatable map[corev1.ResourceName]string
	NodeInfo    struct{ BootID string }

	// The fields of a unit.
	Phase, Reason, Message string
	Agent                  string
	Fence                  int64
	Ready, AgentLost       bool
	Keelson                wireExtendedStatus

	// The fields of a Deployment, a StatefulSet or a set of units.
	Replicas, UpdatedReplicas, DesiredReplicas, BusyReplicas, OfflineReplicas int
	AvailableReplicas, ReadyReplicas, SleepingReplicas                        int

	// The fields of an array.
	Array *struct{ Failed int }

	// The fields of a DaemonSet.
	CurrentNumberScheduled, UpdatedNumberScheduled, DesiredNumberScheduled, NumberAvailable int
}

// rollout is the replacement of a workload's pods or units, while some have an earlier template.
type rollout struct {
	Updated, Old, Desired int
	Held                  string // why it waits as intended, if it does
}

// Bar returns the updated and the old part, in percent.
func (r *rollout) Bar() []segment {
	updated := 100 * float64(r.Updated) / float64(r.Updated+r.Old)
	return []segment{{good, 0, updated}, {neutral, updated, 100 - updated}}
}

// rolloutOf returns nil for an object that is not being rolled out.
func rolloutOf(o *wireObject) *rollout {
	spec, s := &o.Spec, &o.Status
	r := &rollout{Updated: s.UpdatedReplicas, Old: s.Replicas - s.UpdatedReplicas - s.OfflineReplicas, Desired: s.DesiredReplicas}
	if spec.Replicas != nil {
		r.Desired = *spec.Replicas
	}
	switch builtin := o.APIVersion == "apps/v1"; {
	case builtin && o.Kind == "DaemonSet":
		r = &rollout{Updated: s.UpdatedNumberScheduled, Old: s.CurrentNumberScheduled - s.UpdatedNumberScheduled, Desired: s.DesiredNumberScheduled}
	case builtin && o.Kind != "ReplicaSet":
	case s.UpdatedReplicas == 0 && s.DesiredReplicas == 0: // any kind may count replicas, and know nothing of updates
		return nil
	}
	switch reason := s.progress(); {
	case r.Old <= 0 || r.Updated < 0:
		return nil
	case spec.Paused:
		r.Held = "Paused"
	case spec.UpdateStrategy.Type == "OnDelete", r.Old <= spec.UpdateStrategy.RollingUpdate.Partition:
		r.Held = "Held by its update strategy"
	case reason == agentapi.RolloutComplete:
		r.Held = "Waiting for agents that take no new units"
	case reason == agentapi.RollingOut: // its new units may be failing while the old ones are busy
	case r.Old <= s.BusyReplicas && s.AvailableReplicas >= r.Desired:
		r.Held = "Waiting for busy units"
	}
	return r
}

// progress returns the reason of the condition Progressing, or "".
func (s *wireStatus) progress() string {
	for _, c := range s.Conditions {
		if c.Type == agentapi.Progressing {
			return c.Reason
		}
	}
	return ""
}

func (r *rollout) health() health {
	if r == nil || r.Held != "" {
		return health{}
	}
	return health{warning, "Rolling out", fmt.Sprintf("%d of %d updated, and %d with an earlier template.", r.Updated, r.Desired, r.Old)}
}

// change returns the health of an object whose condition Ready says that it is only changing, and otherwise the zero value. Such an object
// may lack available units for a moment; the list of problems reports it if that lasts.
func (s *wireStatus) change() (h health) {
	for _, c := range s.Conditions {
		state, isUnderWay := unitset.UnderWay(c.Reason)
		if c.Reason == agentapi.Progressing { // as WithReadyCondition reports for any kind
			state, isUnderWay = c.Reason, true
		}
		switch {
		case c.Type == agentapi.Ready && c.Status == "False" && isUnderWay:
			h = health{Tone: warning, State: state, Message: c.Message}
		case c.Type != agentapi.Available && c.Tone() == bad:
			return health{}
		}
	}
	return h
}

// isReadySet reports whether the status is that of a set of units that is Ready although some are not available, as when they
// sleep or are suspended.
func (s *wireStatus) isReadySet() bool {
	ready := func(c condition) bool { return c.Type == agentapi.Ready && c.Status == "True" }
	return s.AvailableReplicas < s.DesiredReplicas && s.progress() == agentapi.RolloutComplete && slices.ContainsFunc(s.Conditions, ready)
}

// isUnit reports whether the status is an agent.UnitStatus.
func (s *wireStatus) isUnit() bool {
	return s.Fence > 0 || s.Phase == "Waiting" || s.Phase == "Canceled"
}

// hasFailed reports whether a unit or a Job has ended with a failure.
func (s *wireStatus) hasFailed() bool {
	isFailed := func(c condition) bool { return c.Type == "Failed" && c.Status == "True" }
	return s.Phase == "Failed" || slices.ContainsFunc(s.Conditions, isFailed)
}

// queued reports whether a unit waits for the scheduler.
func (s *wireStatus) queued() bool {
	_, held := s.obstacle()
	return s.Phase == "Waiting" && !held && s.Keelson.RetryAt == ""
}

// unitHealth derives a unit's health from its status, regardless of its kind's columns. The application's conditions count while the unit
// should be running.
func (s *wireStatus) unitHealth() health {
	h := s.phaseHealth()
	if s.Phase != "Running" && !s.queued() {
		return h
	}
	return h.worse(assess(func(string) string { return "" }, s.Conditions))
}

func (s *wireStatus) phaseHealth() health {
	if h, held := s.obstacle(); held {
		return h
	}
	switch h := (health{warning, s.Phase, s.Message}); {
	case s.Phase == "Succeeded", s.Phase == "Running" && s.Ready:
		return health{Tone: good, State: s.Phase}
	case s.Phase == "Canceled":
		return health{State: s.Phase}
	case s.Phase == "Running":
		return health{Tone: warning, State: "Not ready"}
	case s.Phase == "Failed":
		return health{bad, s.Phase, cmp.Or(s.Message, s.Reason)}
	case s.Phase == "Bound" && s.Reason != "": // it waits to be restarted
		return health{max(warning, wordTone(s.Reason)), s.Reason, s.Message}
	default:
		return h
	}
}

// doubts returns the reason, if any, why an object's status cannot be trusted.
func (o *wireObject) doubts() health {
	observed := o.Status.ObservedGeneration
	for _, c := range o.Status.Conditions {
		// A condition that is not green may be about a past event, and stay as it was.
		countsAsObserved := c.Tone() == good && c.ObservedGeneration > 0
		if countsAsObserved && (observed == 0 || c.ObservedGeneration < observed) {
			observed = c.ObservedGeneration
		}
	}
	switch generation := o.Metadata.Generation; {
	case o.Metadata.Labels[agentapi.ReadyLabel] == "false":
		return health{Tone: bad, State: "Not ready"}
	case o.Status.AgentLost:
		return health{bad, "AgentLost", "Its agent is lost, so its status may be out of date."}
	case o.Metadata.DeletionTimestamp != "":
		return health{warning, "Terminating", finalizerMessage(o.Metadata.Finalizers)}
	case observed > 0 && observed < generation:
		const format = "The status is about generation %d, but the spec is at %d. If this lasts, check the controller."
		return health{warning, "Not reconciled", fmt.Sprintf(format, observed, generation)}
	case o.Metadata.Labels[agentapi.ReadyLabel] == "true":
		return health{Tone: good, State: "Ready"}
	}
	return health{}
}
