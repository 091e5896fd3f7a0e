package unitstatus

import (
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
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
	return Is(s, unitstate.Started) && !Exhausted(s) && agentapi.RestartRequested(unit, s.Fence, s.Starts)
}

// RestartObstacle returns why a unit cannot restart in place, or "".
func RestartObstacle(unit metav1.Object, s *agent.UnitStatus) string {
	switch {
	case s.Ended():
		return fmt.Sprintf("it has ended as %s: create it again%s", s.Phase, DeletionCost(unit, s))
	case s.AgentLost:
		return "its agent " + s.Agent + " is lost"
	case HeldByRestore(s):
		return s.Message
	case !Is(s, unitstate.Started):
		return fmt.Sprintf("it is %s, not Running", Of(s))
	case Exhausted(s):
		return fmt.Sprintf("it has no start left (the limit is %d), so that would end it", s.Policy.MaxStarts)
	}
	return ""
}

// HeldByRestore reports whether a restore keeps a unit from starting or restarting. The status message says why.
func HeldByRestore(s *agent.UnitStatus) bool {
	return Is(s, unitstate.AwaitingRestore|unitstate.StandIn) || (Is(s, unitstate.Started) && s.Reason == unitstate.ReasonSpecHeld)
}

// wakeUpTime is how long a woken unit still counts as serving, since requests wait for it.
const wakeUpTime = time.Minute

// JustWoken reports whether a unit has left its sleep so recently that it need not be ready yet.
func JustWoken(s *agent.UnitStatus, now time.Time) bool {
	stop := s.LastStop()
	woken := stop != nil && stop.Reason == unitstate.ReasonAsleep && Is(s, unitstate.InQueue|unitstate.Active)
	return woken && s.QueuedAt != nil && now.Sub(s.QueuedAt.Time) < wakeUpTime
}

// FailsRepeatedly reports whether a unit's last stop was a failure, and not its first.
func FailsRepeatedly(s *agent.UnitStatus) bool {
	stop := s.LastStop()
	return stop != nil && unitstate.IsFailure(stop.Reason) && s.Keelson.EarlierFailure != nil
}
