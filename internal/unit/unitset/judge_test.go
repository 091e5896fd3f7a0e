package unitset

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
)

func TestJudge(t *testing.T) {
	found := ruling{worse: true}
	for name, c := range map[string]struct {
		facts facts
		want  verdict
	}{
		"time alone":              {facts: facts{}, want: asGood},
		"in its proof":            {facts: facts{untried: true, requests: evidence.AsGood}, want: awaitsProof},
		"traffic":                 {facts: facts{requests: evidence.NotYetKnown}, want: awaitsRequests},
		"a new leader":            {facts: facts{unheard: true}, want: awaitsRequests},
		"no stable unit":          {facts: facts{requests: evidence.NotYetKnown, unheard: true, alone: true}, want: asGood},
		"alone, and yet to serve": {facts: facts{requests: evidence.NotYetKnown, unserved: true, alone: true}, want: awaitsRequests},
		"a proven template":       {facts: facts{requests: evidence.NotYetKnown, trusted: true}, want: asGood},
		"a proven one that fails": {facts: facts{requests: evidence.Worse, trusted: true}, want: worse},
		"a stored verdict":        {facts: facts{ruling: found, requests: evidence.AsGood}, want: worse},
		"overruled":               {facts: facts{ruling: ruling{overruled: true}, requests: evidence.Worse}, want: asGood},
		"opted out":               {facts: facts{ruling: ruling{optedOut: true}, requests: evidence.NotYetKnown}, want: asGood},
		"room in the budget":      {facts: facts{casualties: 1, budget: 2}, want: asGood},
		"no room":                 {facts: facts{casualties: 2, budget: 2, requests: evidence.AsGood}, want: awaitsAgents},
		"a silent agent":          {facts: facts{suspects: 1, budget: 2}, want: asGood},
		"one too many":            {facts: facts{casualties: 1, suspects: 1, budget: 2}, want: awaitsSignOfLife},
		"overruled, but no room":  {facts: facts{ruling: ruling{overruled: true}, casualties: 1, budget: 1}, want: awaitsAgents},
		"worse, and without room": {facts: facts{ruling: found, casualties: 1, budget: 1}, want: worse},
	} {
		require.Equal(t, c.want, judge(c.facts), name)
	}
}

func TestALostUnitIsACasualtyWhileItsAgentStillLooksReady(t *testing.T) {
	p := judgment{&assessment{snapshot: &snapshot{set: &set{}, now: successorEpoch, health: map[string]health{"a": healthy}}}}
	p.current = &revision{Hash: "new"}
	m := &member{
		hash: "new", unproven: true, confirms: true, proof: defaultProof,
		status: &agent.UnitStatus{Phase: agent.Running, Agent: "a", StartedAt: secondsAgo(20)},
	}
	require.Empty(t, p.blame(m))
	m.status.AgentLost = true
	require.Equal(t, "a", p.blame(m))
}
