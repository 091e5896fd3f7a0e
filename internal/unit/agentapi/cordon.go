package agentapi

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// CordonLabel is "true" on the object of an agent that an administrator has closed to new units.
	CordonLabel = "agent.keelson.dev/cordon"

	// CordonedSinceAnnotation holds the time of the cordon, in RFC 3339. Only the control plane sets it, so a write that does not result in
	// it has reached a member that would ignore the label.
	CordonedSinceAnnotation = "agent.keelson.dev/cordoned-since"
)

// Cordoned reports whether an agent's object has CordonLabel.
func Cordoned(obj metav1.Object) bool { return obj.GetLabels()[CordonLabel] == "true" }
