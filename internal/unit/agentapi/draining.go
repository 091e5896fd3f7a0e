package agentapi

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// DrainingReasonAnnotation is on an object that has DrainingLabel, and holds a DrainingReason. Only the control plane sets it.
const DrainingReasonAnnotation = "agent.keelson.dev/draining-reason"

// DrainingReason is why an agent takes no new units.
type DrainingReason string

// The reasons. Only an agent that is Leaving hands over its units.
const (
	Leaving    DrainingReason = "Leaving"
	Restarting DrainingReason = "Restarting"
	Unhealthy  DrainingReason = "Unhealthy"
)

// ShowsDraining reports whether an agent is shown to users as draining. An agent that is only unhealthy has DrainingLabel too, but keeps
// its units.
func ShowsDraining(obj metav1.Object) bool {
	unhealthy := obj.GetAnnotations()[DrainingReasonAnnotation] == string(Unhealthy)
	return obj.GetLabels()[EvacuateLabel] == "true" || (obj.GetLabels()[DrainingLabel] == "true" && !unhealthy)
}
