package agent

import "k8s.io/apimachinery/pkg/util/intstr"

// Spare sizes a set by its usage. See docs/claims.md.
//
// Such a set cannot be scaled. To remove Spare, set SetSpec.Replicas to a number other than 1 in the same write.
type Spare struct {
	// Units is how many units the set keeps in addition to the busy ones and those on lost agents: a number, or a percentage of all its
	// units from 1% to 99%, which means at least one unit. It is required.
	Units intstr.IntOrString `json:"units"`

	// Min and Max limit the size of the set, including busy units. Max is required, and at most 100,000. Max also includes the surge of
	// a rollout or drain. Lowering it removes the idle units above it, and no claimed one.
	Min int32 `json:"min,omitempty"`
	Max int32 `json:"max"`

	// ScaleDownSeconds is how long the set must have had too many idle units before it removes them. 0 means 60. An edit of the set applies
	// at once.
	ScaleDownSeconds int32 `json:"scaleDownSeconds,omitempty"`
}
