package agent_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

// drainData empties the machine a. progress may be nil.
func (f *farm) drainData(ctx context.Context, to string, progress func(string, controlplane.DataMoveProgress)) ([]string, error) {
	cfg := farmConfig()
	f.adjust(&cfg)
	return cfg.Agents[0].DrainData(ctx, f.cp.Client(), controlplane.DataDrain{Agent: "a", To: to, Progress: progress})
}

func (f *farm) requireClosed(cordoned, drained bool) {
	f.t.Helper()
	require.Equal(f.t, cordoned, agentapi.Cordoned(f.machine("a")))
	require.Equal(f.t, drained, f.machine("a").Labels[agentapi.EvacuateLabel] == "true")
}

// movesAtOnce returns a function for the progress of a drain, which records how many moves were under way together.
func movesAtOnce(most *int) func(string, controlplane.DataMoveProgress) {
	moving := map[string]bool{}
	return func(owner string, p controlplane.DataMoveProgress) {
		moving[owner] = true
		*most = max(*most, len(moving))
		if p.Step == datacopy.StepDone {
			delete(moving, owner)
		}
	}
}

func TestADrainMovesAllDataAFewAtATime(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		names := []string{"j", "ended", "w0", "w1", "w2"}
		for _, name := range names {
			spec := keeping(agent.Move, 0)
			spec.Lingers = 2
			f.submit(name, spec)
		}
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		_, err := f.jobs().Mutate(t.Context(), "default", "ended", func(j *job) error { j.Spec.Needs.Canceled = true; return nil })
		require.NoError(t, err)
		pass(5 * time.Second)
		require.True(t, f.job("ended").Status.Ended())
		b := f.dataHost("b")
		f.takeHistory()

		var most int
		left, err := f.drainData(t.Context(), "", movesAtOnce(&most))
		require.NoError(t, err)
		require.Empty(t, left)
		require.Equal(t, 3, most)
		require.ElementsMatch(t, []string{"w0@b 1", "w1@b 1", "w2@b 1"}, f.takeHistory())
		require.Len(t, f.dataDirs(b), len(names))
		f.requireClosed(false, true)

		deletion, err := f.cp.Client().Do(t.Context(), &client.Request{Verb: client.Delete, Kind: machines.Kind(), Name: "a"})
		require.NoError(t, err)
		require.NotContains(t, fmt.Sprint(deletion.Warnings), "lasting data")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		f.expect("j@b 1")
	})
}

func TestACanceledDrainLeavesUnitsWhereTheyWere(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		f.dataHost("b")
		f.markDrained(`"true"`) // the unit could not start there again
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := f.drainData(ctx, "", func(_ string, p controlplane.DataMoveProgress) {
			if p.Step == datacopy.StepSurrendering {
				cancel()
			}
		})
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorContains(t, err, "a stays cordoned")
		pass(5 * time.Second)
		f.expect("j@a new", "j@a 1")
		f.requireClosed(true, false)

		_, err = f.drainData(t.Context(), "", nil)
		require.NoError(t, err)
		f.expect("j@b 2")
	})
}

func TestADrainMovesWhatItCan(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		spec := keeping(agent.Move, 0)
		f.submit("j", spec)
		spec.Needs.Agent = "a"
		f.submit("fixed", spec)
		f.takeHistory()
		_, err := f.drainData(t.Context(), "c", nil)
		require.ErrorContains(t, err, `"c" not found`)
		_, err = f.drainData(t.Context(), "a", nil)
		require.ErrorContains(t, err, "to itself")
		f.requireClosed(false, false)

		f.dataHost("b")
		_, err = f.drainData(t.Context(), "", nil)
		require.ErrorContains(t, err, "jobs default/fixed: no other Machine can take the unit")
		require.NotContains(t, err.Error(), "default/j:")
		f.expect("j@b 1")
		f.requireClosed(true, false)
	})
}

func TestADrainStopsAfterAUnitFailsOnItsTarget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		spec := keeping(agent.Move, 0)
		spec.Needs.Policy = agent.Policy{}
		for i := range 4 {
			f.submit(fmt.Sprint("w", i), spec)
		}
		fail := func(context.Context, *task) error { return errors.New("no driver") }
		f.dataHost("b", withRunner(agent.Runner[*job]{Prepare: fail, Run: fail}))
		_, err := f.drainData(t.Context(), "", nil)
		require.ErrorContains(t, err, "the data has moved, but its unit is not available")
		require.Equal(t, 1, f.countPhases()[agent.Running])
	})
}

func TestADrainMovesMembersOneAtATime(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
			s.Ordered, s.Replicas, s.MinReadySeconds, s.Template.Spec = true, new(int32(3)), 1, keeping(agent.Move, 0)
		})
		retained := f.dataIDOf("crew-2")
		f.scaleCrew(2)
		f.dataHost("b")
		f.takeHistory()

		var most int
		left, err := f.drainData(t.Context(), "", movesAtOnce(&most))
		require.NoError(t, err)
		require.Equal(t, []string{retained}, left)
		require.Equal(t, 1, most)
		require.ElementsMatch(t, []string{"crew-0@b 1", "crew-1@b 1"}, f.takeHistory())

		left, err = f.drainData(t.Context(), "b", nil)
		require.NoError(t, err)
		require.Empty(t, left)
		f.scaleCrew(3)
		f.expect("crew-2@b 1")
	}, withGroupSets)
}
