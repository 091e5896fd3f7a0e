package agent_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

func TestTheAgentAndTheControlPlaneSeeTheSameState(t *testing.T) {
	phases := []agent.Phase{agent.Bound, agent.Running, agent.Stopping, agent.Stopped, agent.Succeeded, agent.Failed, agent.Canceled}
	variants := []agent.UnitStatus{
		{}, {Ready: true}, {StartedAt: &metav1.Time{}}, {Keelson: &agent.ExtendedStatus{Cause: string(unitstate.CauseEvicted)}},
	}
	var seen unitstate.State
	for _, phase := range phases {
		for _, reason := range []string{"", "Preparing", "Restored", "StandIn", "UnitDraining", "StoppingToSleep", "Adopted", "Asleep"} {
			for _, s := range variants {
				s.Phase, s.Reason = phase, reason
				require.True(t, agent.InState(&s, unitstatus.Of(&s)), "%+v is %s", s, unitstatus.Of(&s))
				seen |= unitstatus.Of(&s)
			}
		}
	}
	require.Equal(t, unitstate.Active|unitstate.Leaving|unitstate.Ended, seen, "add the stored form of the new state")
}
