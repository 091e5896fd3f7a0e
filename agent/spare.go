package agent

import "k8s.io/apimachinery/pkg/util/intstr"

// Spare sizes a set by its use. See docs/claims.md.
type Spare struct {
	// Units is how many units the set keeps in addition to the busy ones and those on lost agents: a number, or a percentage of all its
	// units from 1% to 99%, which means at least one unit. It is required.
	Units intstr.IntOrString `json:"units"`

	// Min and Max limit the size of the set, including busy units. Max is required, and at most 100,000.
	Min int32 `json:"min,omitempty"`
	Max int32 `json:"max"`

	// ScaleDownSeconds is how long the set must have had too many idle units before it removes them. 0 means 60.
	ScaleDownSeconds int32 `json:"scaleDownSeconds,omitempty"`
}
