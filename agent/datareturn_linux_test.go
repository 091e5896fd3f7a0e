package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

// failMove loses the target of a move after the unit has stopped.
func (s *moveScene) failMove(meanwhile func()) {
	_, err := s.move(s.t.Context(), moveOf("j", "b", datacopy.StepCopying, func() {
		meanwhile()
		s.crash(s.b)
	}))
	require.ErrorContains(s.t, err, "; the move is canceled, and the data stays on a")
}

func TestAUnitReturnsToAClosedMachineAfterAFailedMove(t *testing.T) {
	for name, closeSource := range map[string]func(*moveScene){
		"drained": func(s *moveScene) { require.NoError(s.t, s.dataPool().Evacuate(s.t.Context(), "a")) },
		"full": func(s *moveScene) {
			require.NoError(s.t, s.a.stop())
			s.a.cfg.MinFreeBytes = 1 << 60
			s.a = s.boot(s.a.cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveScene(t, func(s *moveScene) {
				closeSource(s)
				pass(timeout)
				require.True(s.t, s.job("j").Status.Available())
				s.failMove(func() {})
				s.requireLatestData()

				// The machine is still closed to a unit that stops for another reason.
				require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = true }))
				require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = false }))
				pass(time.Minute)
				s.requireState("j", agent.Waiting, "")
			})
		})
	}
}

func TestAUnitThatCannotReturnNoLongerSaysThatItIsBeingMoved(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.failMove(func() {
			pass(30 * time.Second)
			require.Contains(s.t, s.job("j").Status.Message, "is being moved")
			require.NoError(s.t, s.a.stop())
		})
		pass(100 * time.Millisecond)
		require.NotContains(s.t, s.job("j").Status.Message, "is being moved")
		s.requireWaitsForData("j", "its data is on Machine a")
	})
}

func TestMessagesAfterARecoveryAreTrue(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		deleteMachine := func(name string) []string {
			response, err := s.cp.Client().Do(s.t.Context(), &client.Request{Verb: client.Delete, Kind: machines.Kind(), Name: name})
			require.NoError(s.t, err)
			pass(2 * timeout)
			return response.Warnings
		}
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = true }))
		require.NoError(s.t, s.moveTo("j", "b")) // a keeps its directory, since the unit does not start
		c := s.dataHost("c")
		s.restoreOnto(c, s.b)
		s.crash(s.a)
		s.crash(s.b)
		pass(2 * timeout)
		require.Contains(s.t, s.job("j").Status.Data().Unavailable, `"data recover" brings back a backup`)

		record := s.dataRecords()[0]
		original := agentapi.DataDirectory{Owner: record.Owner, Generation: record.Current().Generation}
		id, err := s.dataPool().Recover(s.t.Context(), &datacopy.Restored{Original: original, Agent: "c", Skipped: "b still exists"})
		require.NoError(s.t, err)
		require.NoError(s.t, errOf(datacopy.Adoption{Pools: []datacopy.Pool{s.dataPool()}, IDs: []string{id}}.Run(s.t.Context())))
		pass(time.Second)
		for _, name := range []string{"a", "b"} {
			const unused = " has directories of default/j that no unit uses or waits for: they stay on that machine's disk"
			require.Equal(s.t, []string{name + unused}, deleteMachine(name))
		}
		require.Len(s.t, s.dataRecords(), 1)
		require.Len(s.t, s.dataRecords()[0].Copies, 1, "nothing is listed for the deleted machines")
	})
}
