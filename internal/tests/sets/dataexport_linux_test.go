package sets_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func (f *farm) exportStopped(ctx context.Context, c client.Client, s *server) error {
	export := controlplane.DataExport{Kind: servers.Kind(), Namespace: s.Namespace, Name: s.Name, Stop: true}
	return config().Agents[0].ExportData(ctx, c, io.Discard, export)
}

// overtakenByRestart returns a client whose first proposal comes just after the restart of a unit has used up the budget.
func (f *farm) overtakenByRestart(s *server, then func()) client.Client {
	return &racingClient{Client: f.Client(), race: func() {
		require.NoError(f.t, f.annotateRestart(s, 1))
		f.Advance(time.Millisecond)
		then()
	}}
}

func TestAnExportThatLosesTheBudgetWaitsForIt(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{}))
		bounds, proposal := f.observe(), make(chan string, 1)
		c := f.overtakenByRestart(units[1], func() {
			time.AfterFunc(2*time.Second, func() { proposal <- f.reread(units[0]).Annotations[agentapi.ProposedRestartAnnotation] })
		})
		require.NoError(t, f.exportStopped(t.Context(), c, units[0]))
		f.Advance(time.Minute)
		require.Equal(t, []int32{2, 2, 1}, f.starts(units...))
		require.Equal(t, 2, bounds().fewestAvailable)
		require.Empty(t, <-proposal, "a client that is killed while it waits would leave it")
	})
}

func TestAnExportThatGivesUpRestartsNothing(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{}))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := f.overtakenByRestart(units[1], func() { time.AfterFunc(100*time.Millisecond, cancel) })
		require.ErrorIs(t, f.exportStopped(ctx, c, units[0]), context.Canceled)
		f.Advance(time.Minute)
		require.Equal(t, []int32{1, 2, 1}, f.starts(units...))
	})
}

func TestAnExportThatGivesUpKeepsTheProposalOfARestart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{}))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		c := f.overtakenByRestart(units[1], func() { f.proposeRestart(units[0]) })
		require.ErrorIs(t, f.exportStopped(ctx, c, units[0]), context.DeadlineExceeded)
		f.Advance(time.Minute)
		require.Equal(t, []int32{2, 2, 1}, f.starts(units...))
	})
}

func TestAnExportFailsIfTheSetCanNeverSpareTheUnit(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{MinAvailable: amount("3")}))
		err := f.exportStopped(t.Context(), f.Client(), units[0])
		require.ErrorContains(t, err, "minAvailable of its set lets no unit stop")
		require.NotContains(t, err.Error(), "rollout")
		f.undisturbed(units...)
	})
}

func TestAnExportFailsIfTheSetWaitsForALostMachine(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, agents := f.spreadOut(withData(setSpec{Ordered: true}))
		agents[units[2].Status.Agent].Crash()
		f.Advance(5 * time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		err := f.exportStopped(ctx, f.Client(), units[0])
		require.ErrorContains(t, err, "its set needs 2 units other than "+units[0].Name+" to be available, not 1, and "+units[2].Name)
		f.undisturbed(units[:2]...)
	})
}

func TestAMemberReturnsToADrainedMachineAfterAFailedMove(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{Ordered: true}))
		source := units[0].Status.Agent
		f.addHost("d", 1)
		f.setEvacuated(true, source)
		f.undisturbed(units...)

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		move := controlplane.DataMove{Kind: servers.Kind(), Namespace: units[0].Namespace, Name: units[0].Name}
		move.Progress = func(p controlplane.DataMoveProgress) {
			if p.Step == "Copying" {
				cancel()
			}
		}
		_, err := config().Agents[0].MoveData(ctx, f.Client(), move)
		require.ErrorIs(t, err, context.Canceled)
		f.Advance(2 * time.Minute)
		require.Equal(t, []int32{2, 1, 1}, f.starts(units...))
		require.True(t, f.reread(units[0]).Status.Available())
		require.Equal(t, source, f.reread(units[0]).Status.Agent)
	})
}
