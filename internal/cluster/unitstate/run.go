package unitstate

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// RunGeneration returns the generation of the spec that the latest run of a unit's binding has, or 0 if there was none.
func RunGeneration(s *agent.UnitStatus) int64 {
	if s.StartedGeneration == 0 {
		return 0
	}
	return max(s.StartedGeneration, Extended(s).FollowedGeneration)
}

// AwaitsRestart reports whether a user has asked for the restart of a unit's current run.
func AwaitsRestart(unit metav1.Object, s *agent.UnitStatus) bool {
	return Is(s, Running) && !Exhausted(s) && agentapi.RestartRequested(unit, s.Fence, s.Starts)
}

// RestartObstacle returns why a status does not let a unit restart in place, or "".
func RestartObstacle(s *agent.UnitStatus) string {
	switch {
	case s.Ended():
		return fmt.Sprintf("it has ended as %s: create it again", s.Phase)
	case s.AgentLost:
		return "its agent " + s.Agent + " is lost"
	case !Is(s, Running):
		return fmt.Sprintf("it is %s, not Running", Of(s))
	case Exhausted(s):
		return fmt.Sprintf("it has no start left (the limit is %d), so that would end it", s.Policy.MaxStarts)
	}
	return ""
}
