package unitstatus

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// DeletionCost returns the end of a message that advises deleting or replacing a unit: which data that would destroy. It is empty for a
// unit without data, for an idle replica, whose data is disposable, and for a unit whose set keeps the data.
func DeletionCost(unit metav1.Object, s *agent.UnitStatus) string {
	data := s.Data()
	if data == nil || !data.Created || !data.Pinned {
		return ""
	}
	ordered := unit.GetAnnotations()[agentapi.MemberAnnotation] != ""
	inherited := metav1.GetControllerOfNoCopy(unit) != nil && unit.GetLabels()[agent.ClaimLabel] == ""
	if data.Set != "" && (ordered || inherited) {
		return ""
	}
	return "; deleting or replacing the unit permanently removes its lasting data on " + data.Agent
}
