package unitstatus

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// DeletionCost returns the end of a message that advises deleting or replacing a unit: which data that would destroy, or "".
func DeletionCost(unit metav1.Object, s *agent.UnitStatus) string {
	if !LosesData(unit, s, false) {
		return ""
	}
	return "; deleting or replacing the unit permanently removes its lasting data on " + s.Data().Agent
}

// LosesData reports whether deleting a unit, alone or with its set, destroys lasting data. The data of an idle replica is disposable,
// that of a member of an ordered set outlasts the set, and that of a per-agent unit goes to its successor.
func LosesData(unit metav1.Object, s *agent.UnitStatus, withSet bool) bool {
	data := s.Data()
	if data == nil || !data.Created || !data.Pinned {
		return false
	}
	ordered := unit.GetAnnotations()[agentapi.MemberAnnotation] != ""
	inherited := !withSet && metav1.GetControllerOfNoCopy(unit) != nil && unit.GetLabels()[agent.ClaimLabel] == ""
	return data.Set == "" || (!ordered && !inherited)
}
