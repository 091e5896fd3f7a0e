package agentapi

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// RestartAnnotation on a unit holds the RunID of a run that its agent is to restart. The next start makes it void.
	RestartAnnotation = "agent.keelson.dev/restart"

	// ProposedRestartAnnotation holds the RunID of a run that is to restart when its set can spare it. A leader of RestartLevel then
	// replaces it by RestartAnnotation. If admission denies that, it replaces the value by the error.
	ProposedRestartAnnotation = "agent.keelson.dev/proposed-restart"
)

// RunID identifies one run of a unit by its status.
func RunID(fence int64, starts int32) string { return fmt.Sprintf("%d.%d", fence, starts) }

// RestartRequested reports whether a unit's RestartAnnotation names a run.
func RestartRequested(unit metav1.Object, fence int64, starts int32) bool {
	id := unit.GetAnnotations()[RestartAnnotation]
	return id != "" && id == RunID(fence, starts)
}

// RestartProposed reports whether a unit's ProposedRestartAnnotation names a run.
func RestartProposed(unit metav1.Object, fence int64, starts int32) bool {
	id := unit.GetAnnotations()[ProposedRestartAnnotation]
	return id != "" && id == RunID(fence, starts)
}
