package agentapi

import (
	"strconv"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// stoppedAnnotation is on the Lease of an agent that has stopped, and names its last heartbeat. Any later heartbeat therefore
// cancels it, even one of an earlier release that does not know the annotation.
const stoppedAnnotation = "agent.keelson.dev/stopped-after"

// MarkStopped records in a Lease that its agent sends no further heartbeats.
func MarkStopped(l *coordinationv1.Lease) {
	if l.Spec.RenewTime != nil {
		metav1.SetMetaDataAnnotation(&l.ObjectMeta, stoppedAnnotation, lastHeartbeat(l))
	}
}

// Stopped reports whether the agent of a live Lease has stopped since its last heartbeat.
func Stopped(l *coordinationv1.Lease) bool {
	return l.Spec.RenewTime != nil && l.Annotations[stoppedAnnotation] == lastHeartbeat(l)
}

func lastHeartbeat(l *coordinationv1.Lease) string {
	return strconv.FormatInt(l.Spec.RenewTime.UnixMicro(), 10)
}
