package agents

import (
	"strconv"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

func TestStopCause(t *testing.T) {
	after := func(phase agent.Phase, reason string, start int32) *agent.UnitStatus {
		stop := &agent.Stop{Reason: reason, Start: start}
		return &agent.UnitStatus{Phase: phase, Reason: reason, Keelson: &agent.ExtendedStatus{LastStop: stop}}
	}
	running := after(agent.Running, "Error", 1)
	for i, c := range []struct {
		was, now *agent.UnitStatus
		want     string
	}{
		{running, running, ""},
		{running, after(agent.Bound, "Error", 2), "Error"},
		{running, after(agent.Succeeded, "Error", 1), "Completed"},
		{running, after(agent.Bound, "Invented", 2), "Other"},
		{after(agent.Stopped, "Asleep", 1), after(agent.Waiting, "Asleep", 1), ""},
		{after(agent.Bound, "Error", 1), after(agent.Bound, "PrepareFailed", 1), "PrepareFailed"},
		{after(agent.Stopping, "Preempted", 1), after(agent.Stopped, "Preempted", 2), "Preempted"},
		{after(agent.Stopping, "AgentRestarted", 1), after(agent.Stopped, "AgentRestarted", 2), "Evicted"},
	} {
		require.Equal(t, c.want, stopCause(c.was, c.now), "case %d", i)
	}
}

func TestOnlyHealthySetsLoseTheirSeries(t *testing.T) {
	sets := make([]unitset.Health, maxSetSeries+1)
	for i := range sets {
		sets[i] = unitset.Health{Name: strconv.Itoa(i), Down: i == maxSetSeries}
	}
	g := newSetGauges()
	g.add("sets", sets)
	require.Equal(t, 1, g.down.DeletePartialMatch(prometheus.Labels{"set": strconv.Itoa(maxSetSeries)}))
	require.Equal(t, maxSetSeries-1, g.down.DeletePartialMatch(prometheus.Labels{"resource": "sets"}))
}
