package agents

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestARepeatedFailureGetsAnEventOnlyIfItIsTheLast(t *testing.T) {
	failed := func(phase agent.Phase, start int32) *agent.UnitStatus {
		stop := &agent.Stop{Reason: "Error", Message: "broken", Agent: "a", Start: start}
		return &agent.UnitStatus{Phase: phase, Agent: "a", Keelson: &agent.ExtendedStatus{LastStop: stop}}
	}
	require.False(t, stopNeedsEvent(failed(agent.Running, 1), failed(agent.Bound, 2)))
	require.True(t, stopNeedsEvent(failed(agent.Running, 1), failed(agent.Failed, 2)))
	require.False(t, stopNeedsEvent(failed(agent.Failed, 2), failed(agent.Failed, 2)))
}
