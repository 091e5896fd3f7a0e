package agentapi

import (
	"encoding/json"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const stateAnnotation = "agent.keelson.dev/state"

// State is what an agent reports about itself in its Lease.
type State struct {
	Runs     []string `json:"runs,omitempty"`     // the resources for which it has a runner
	Draining bool     `json:"draining,omitempty"` // it takes no new units
	Stopped  bool     `json:"stopped,omitempty"`  // it sends no further heartbeats
	Left     bool     `json:"left,omitempty"`     // it has stopped, and its units need not wait for it

	// These explain Draining.
	Reason  DrainingReason `json:"reason,omitempty"`
	Problem string         `json:"problem,omitempty"` // what is wrong with its machine, whatever Reason is

	// Features lists what the agent can do: see Features and PrepareFeature.
	Features []string `json:"features,omitempty"`

	// Release is the Keelson release of the agent's binary.
	Release string `json:"release,omitempty"`
}

// storedState names the renewal that it belongs to. A later one therefore cancels it, even if it comes from an earlier release that
// does not know the annotation.
type storedState struct {
	State
	Renewed int64 `json:"renewed"`
}

// SetState records an agent's state in its Lease, unless that is not live.
func SetState(l *coordinationv1.Lease, s State) {
	if l.Spec.RenewTime != nil {
		data, _ := json.Marshal(storedState{s, l.Spec.RenewTime.UnixMicro()}) // cannot fail
		metav1.SetMetaDataAnnotation(&l.ObjectMeta, stateAnnotation, string(data))
	}
}

// StateOf returns the state in a Lease, which may be nil. An expired Lease keeps its last state.
func StateOf(l *coordinationv1.Lease) State {
	var s storedState
	if l == nil || json.Unmarshal([]byte(l.Annotations[stateAnnotation]), &s) != nil {
		return State{}
	}
	if l.Spec.RenewTime != nil && l.Spec.RenewTime.UnixMicro() != s.Renewed {
		return State{}
	}
	return s.State
}

// Stopped reports whether the agent of a Lease has stopped since its last heartbeat.
func Stopped(l *coordinationv1.Lease) bool { return StateOf(l).Stopped }

// Expire marks a Lease as expired.
func Expire(l *coordinationv1.Lease) {
	SetState(l, StateOf(l)) // drops a canceled state
	l.Spec.AcquireTime, l.Spec.RenewTime = nil, nil
}
