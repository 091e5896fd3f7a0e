package unitstatus

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Unproven reports whether a unit was created to try a new template, and its agent has yet to show that it works. An agent of release
// 2ca0ad0b shows that only by putting it to sleep, which none does before the end of the proof.
func Unproven(unit metav1.Object, s *agent.UnitStatus) bool {
	return agentapi.ProofOf(unit) > 0 && !Extended(s).Proven && Extended(s).Sleeps == 0
}
