package agent_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestEarlierAgentCannotStartAUnitWithoutItsData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.dataHost("a")
		f.submit("j", keeping(agent.Stay, 0))
		err := f.writeUnitStatus(h.Client(), func(s *agent.UnitStatus) { s.Starts, s.Keelson = s.Starts+1, nil }) // as 81e41234 does
		require.ErrorContains(t, err, "a runs an earlier release, which keeps no lasting data")
	})
}
