package unitstatus

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestAdoptionGivesARunNothingThatItsUnitLacks(t *testing.T) {
	stored := agent.UnitStatus{Phase: agent.Running, Agent: "a", Fence: 5, Starts: 3, StartedAt: atSecond(0)}
	for name, change := range map[string]func(*agent.UnitStatus){
		"":        func(*agent.UnitStatus) {},
		"agent":   func(s *agent.UnitStatus) { s.Agent = "b" },
		"fence":   func(s *agent.UnitStatus) { s.Fence = 4 },
		"policy":  func(s *agent.UnitStatus) { s.Policy.OnLost = agent.Stay },
		"devices": func(s *agent.UnitStatus) { s.Keelson.Devices = map[string][]string{"gpu": {"0"}} },
		"data":    func(s *agent.UnitStatus) { s.Keelson.Data = &agent.DataStatus{Generation: 1} },
		"address": func(s *agent.UnitStatus) { s.Keelson.Addresses = map[string]string{"web": "192.0.2.1:80"} },
	} {
		run := stored
		run.Fence, run.Starts, run.Keelson = 9, 2, &agent.ExtendedStatus{}
		change(&run)
		got, err := Apply(stored, atSecond(1).Time, Adopt{Run: &run})
		if name != "" {
			require.Error(t, err, name)
			continue
		}
		require.NoError(t, err)
		require.NoError(t, Check(&stored, &got))
		require.Equal(t, []int64{9, 3}, []int64{got.Fence, int64(got.Starts)})

		evicted := got
		evicted.Phase = agent.Stopping
		Complete(&got, &evicted, writeWith(agent.Needs{}))
		require.Empty(t, evicted.Reason)
	}
}
