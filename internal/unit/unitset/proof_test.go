package unitset

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestALostUnitIsACasualtyWhileItsAgentStillLooksReady(t *testing.T) {
	p := &plan{snapshot: &snapshot{set: &set{}, now: successorEpoch, health: map[string]health{"a": healthy}}}
	p.current = &revision{Hash: "new"}
	m := &member{
		hash: "new", unproven: true, confirms: true, proof: defaultProof,
		status: &agent.UnitStatus{Phase: agent.Running, Agent: "a", StartedAt: secondsAgo(20)},
	}
	require.Empty(t, p.blame(m))
	m.status.AgentLost = true
	require.Equal(t, "a", p.blame(m))
}
