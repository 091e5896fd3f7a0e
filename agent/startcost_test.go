package agent_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestAStartAllocatesNothingForOtherUnits(t *testing.T) {
	const others = 150
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		started := 0
		start := func() {
			started++
			_, err := f.jobs().Create(t.Context(), newJob(fmt.Sprint("j", started), jobSpec{}))
			require.NoError(t, err)
			synctest.Wait()
		}
		alone := testing.AllocsPerRun(10, start)
		for range others {
			start()
		}
		beside := testing.AllocsPerRun(10, start)

		f.requireState(fmt.Sprint("j", started), agent.Running, "a")
		require.Less(t, beside, alone+others/2)
	})
}
