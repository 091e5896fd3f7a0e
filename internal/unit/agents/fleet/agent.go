package fleet

import (
	"maps"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Holder returns the instance that holds a Lease, or "".
func Holder(l *coordinationv1.Lease) string {
	if l.Spec.HolderIdentity == nil {
		return ""
	}
	return *l.Spec.HolderIdentity
}

// Live reports whether a Lease, which may be nil, has been renewed and has not expired.
func Live(l *coordinationv1.Lease) bool { return l != nil && l.Spec.RenewTime != nil }

// Held reports whether a Lease is claimed or live.
func Held(l *coordinationv1.Lease) bool { return Live(l) || (l != nil && l.Spec.AcquireTime != nil) }

// MachineOf returns the machine ID in a Lease, or "".
func MachineOf(l *coordinationv1.Lease) string { return l.Annotations[agentapi.MachineAnnotation] }

// Ephemeral reports whether an agent's object is deleted when the agent is gone.
func Ephemeral(obj kind.Instance) bool { return obj.GetLabels()[agentapi.EphemeralLabel] == "true" }

// Draining reports whether an agent takes no new units, by its own report or by an administrator.
func Draining(obj kind.Instance) bool {
	return obj.GetLabels()[agentapi.DrainingLabel] == "true" || Evacuated(obj)
}

// Open reports whether an agent takes new work, unless its offer specifies otherwise.
func Open(obj kind.Instance) bool {
	return agent.Ready(obj) && !Draining(obj) && !agentapi.Cordoned(obj)
}

// Evacuated reports whether an administrator drains an agent.
func Evacuated(obj kind.Instance) bool { return obj.GetLabels()[agentapi.EvacuateLabel] == "true" }

// With returns a copy of m in which a key has a value, or is absent if the value is empty.
func With(m map[string]string, key, value string) map[string]string {
	if value != "" {
		return labels.Merge(m, labels.Set{key: value})
	}
	m = maps.Clone(m)
	delete(m, key)
	return m
}
