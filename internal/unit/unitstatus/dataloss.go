package unitstatus

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// DeletionCost returns the end of a message that advises deleting or replacing a unit: which data that would destroy, or "".
func DeletionCost(unit metav1.Object, s *agent.UnitStatus) string {
	if !LosesData(unit, s) {
		return ""
	}
	return "; deleting or replacing the unit permanently removes its lasting data on " + s.Data().Agent
}

// LosesData reports whether deleting a unit destroys lasting data. Data that pins no unit is disposable, and that of an ordered or a
// perAgent set outlasts its units, unless they are claimed.
func LosesData(unit metav1.Object, s *agent.UnitStatus) bool {
	data := s.Data()
	if data == nil || !data.Created || !data.Pinned {
		return false
	}
	ordered := data.Set != "" && unit.GetAnnotations()[agentapi.MemberAnnotation] != ""
	perAgent := data.Set != "" || (metav1.GetControllerOfNoCopy(unit) != nil && unit.GetAnnotations()[agentapi.AgentAnnotation] != "")
	return !ordered && (!perAgent || unit.GetLabels()[agent.ClaimLabel] != "")
}
