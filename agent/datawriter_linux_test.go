package agent_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestMovedDataRemembersItsLaterSpec(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.writerHost("a")
		f.submit("j", keeping(agent.Move, 0))
		f.writerHost("b")
		restore := f.backupForData()
		require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 1 }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.moveTo("j", "b"))
		f.takeHistory()

		restore()
		pass(3 * timeout)
		f.expect()
		f.requireState("j", agent.Bound, "b")
		f.requireRemedy("data continue")
	})
}
