package agent_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// moveOf returns the move of a job. It calls inject, which may be nil, when that reaches a step.
func moveOf(name, to, step string, inject func()) controlplane.DataMove {
	progress := func(p controlplane.DataMoveProgress) {
		if once := inject; p.Step == step && once != nil {
			inject = nil
			once()
		}
	}
	return controlplane.DataMove{Kind: jobs.Kind(), Namespace: "default", Name: name, To: to, Progress: progress}
}

func (f *farm) move(ctx context.Context, move controlplane.DataMove) (controlplane.DataMoved, error) {
	return farmConfig().Agents[0].MoveData(ctx, f.cp.Client(), move)
}

func (f *farm) moveTo(name, to string) error {
	return errOf(f.move(f.t.Context(), moveOf(name, to, "", nil)))
}

// dataEntries returns all entries below DataDir/data on the machines, whatever their name and content.
func (f *farm) dataEntries(hosts ...*host) (all []string) {
	for _, h := range hosts {
		entries, err := filepath.Glob(filepath.Join(h.cfg.DataDir, "data", "*"))
		require.NoError(f.t, err)
		all = append(all, entries...)
	}
	return all
}

func withGPUs(n int64) func(*agent.Config) {
	return func(cfg *agent.Config) { cfg.Object.(*machine).Status.GPUs = n }
}

func TestAUnitMovesWithItsData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		spec := keeping(agent.Exclusive, 0)
		spec.Needs.WaitTimeout = 10 * time.Second
		f.submit("j", spec)
		b := f.dataHost("b")
		require.NoError(t, os.WriteFile(filepath.Join(f.dataDirs(a)[0], "large"), make([]byte, 1<<20), 0o600))
		before := f.job("j").Status

		var steps []string
		var last controlplane.DataMoveProgress
		move := moveOf("j", "", "", nil)
		move.Progress = func(p controlplane.DataMoveProgress) {
			if last = p; slices.Contains(steps, p.Step) {
				return
			}
			if steps = append(steps, p.Step); p.Step == datacopy.StepCopying {
				pass(30 * time.Second)
				f.requireWaitsForData("j", "its data is being moved from a to b")
				require.Equal(t, unitstate.AwaitingData, unitstatus.Of(&f.job("j").Status.UnitStatus))
				require.False(t, unitstatus.Stranded(&f.job("j").Status.UnitStatus))
			}
		}
		moved, err := f.move(t.Context(), move)
		require.NoError(t, err)
		require.Equal(t, []string{"Placing", "Stopping", "Copying", "Surrendering", "Committing", "Starting"}, steps)
		require.Equal(t, controlplane.DataMoveProgress{Step: "Starting", From: "a", To: "b", Bytes: last.Bytes, Files: 3}, last)
		require.Greater(t, last.Bytes, int64(1<<20))
		after := f.job("j").Status
		require.True(t, after.Available())
		require.Greater(t, after.Fence, before.Fence)
		require.Greater(t, after.Data().Generation, before.Data().Generation)
		require.Equal(t, "DataMoving", after.LastStop().Reason)

		pass(timeout)
		f.expect("j@a new", "j@b 1")
		require.Equal(t, []string{filepath.Join(b.cfg.DataDir, "data", moved.ID)}, f.dataEntries(a, b))
		move.From, moved.Unchanged = "a", true
		again, err := f.move(t.Context(), move)
		require.NoError(t, err)
		require.Equal(t, moved, again)
	})
}

func TestUnitsThatDoNotRunMoveWithoutAStart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		spec := keeping(agent.Stay, 0)
		spec.Needs.Resources = oneGPU
		f.submit("j", spec)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		f.submit("suspended", spec)
		suspend := func(suspended bool) {
			_, err := f.jobs().Mutate(t.Context(), "default", "suspended", func(j *job) error {
				j.Spec.Needs.Suspended = suspended
				return nil
			})
			require.NoError(t, err)
			pass(timeout)
		}
		suspend(true)
		b, c := f.dataHost("b"), f.dataHost("c")
		spec.Needs.Agent = "b"
		f.submit("other", spec)
		f.takeHistory()

		for _, name := range []string{"j", "suspended"} {
			for _, to := range []string{"b", "c"} {
				require.NoError(t, f.moveTo(name, to))
				require.Equal(t, to, f.job(name).Status.Data().Agent)
			}
		}
		pass(timeout)
		f.expect()
		require.Len(t, f.dataEntries(a), 2, "neither unit has been available elsewhere")
		suspend(false)
		f.expect("suspended@c 1")
		f.deleteWithData("j")
		f.deleteWithData("other")
		pass(timeout)
		require.Len(t, f.dataEntries(a, b, c), 1)
	})
}

func TestAUnitWhoseTargetIsLostNamesTheCopyThatTheMoveLeft(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		id := filepath.Base(f.dataEntries(a)[0])
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		b := f.dataHost("b")
		require.NoError(t, f.moveTo("j", "b"))
		f.crash(b)
		pass(2 * timeout)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		pass(30 * time.Second)
		f.requireWaitsForData("j", `a still has the files from the last move, which "data adopt `+id+`" gives to the unit`)
	})
}

func TestAUnitThatWakesDuringItsMoveStartsOnTheTarget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		spec := keeping(agent.Move, 0)
		spec.Needs.Ports, spec.Needs.SleepAfter = []agent.Port{{Name: "http"}}, 10*time.Second
		f.submit("j", spec)
		f.dataHost("b")
		pass(30 * time.Second)
		require.NoError(t, f.moveTo("j", "b"))
		require.True(t, f.job("j").Status.Asleep())
		_, err := f.move(t.Context(), moveOf("j", "a", datacopy.StepCopying, func() {
			require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.SleepAfter = 0 }))
			require.Equal(t, unitstate.AwaitingData, unitstatus.Of(&f.job("j").Status.UnitStatus))
			f.expect("j@a new")
		}))
		require.NoError(t, err)
		pass(time.Second)
		f.expect("j@a 1")
	})
}

func TestAMoveThatCannotSucceedStopsNothing(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a", withGPUs(2))
		spec := keeping(agent.Move, 0)
		spec.Needs.Resources = oneGPU
		f.submit("j", spec)
		require.ErrorContains(t, f.moveTo("j", ""), "there is no other Machine")
		once := keeping(agent.Move, 0)
		once.Needs.Policy = agent.Policy{MaxStarts: 1}
		f.submit("once", once)
		f.dataHost("small", withGPUs(0))
		f.dataHost("tainted", func(cfg *agent.Config) { cfg.Object.(*machine).Status.Disks = []string{"slow"} })
		require.NoError(t, f.dataHost("stopped").stop())
		pass(time.Second)

		for to, why := range map[string]string{
			"": "no other Machine can take the unit", "small": "Insufficient gpu", "tainted": "taint", "stopped": "cannot run on stopped",
			"absent": "Machine absent does not exist",
		} {
			require.ErrorContains(t, f.moveTo("j", to), why)
		}
		require.ErrorContains(t, f.moveTo("once", "small"), "no start left")
		f.dataHost("b")
		operator := f.userWithAllOf("operator", "leases", "jobs", "machines", "machines/keelson-data-archive")
		_, err := farmConfig().Agents[0].MoveData(t.Context(), operator, moveOf("j", "b", "", nil))
		require.True(t, apierrors.IsForbidden(err), "%v", err)
		f.setCut(true, "b")
		require.ErrorContains(t, f.moveTo("j", "b"), " b")
		pass(time.Minute)
		f.expect("j@a new", "once@a new")
	})
}

func TestAMoveFindsATargetThatTheLeaderSeesLate(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		result := make(chan error, 1)
		go func() { result <- f.moveTo("j", "b") }()
		pass(100 * time.Millisecond)
		f.dataHost("b")
		require.NoError(t, <-result)
		f.expect("j@a new", "j@b 1")
	})
}

func TestTheDataOfAPerAgentSetDoesNotMove(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.collectorHost("a")
		f.createCollector()
		err := f.moveTo(f.collectorUnit().Name, "")
		require.ErrorIs(t, err, datacopy.ErrImmovable)
		require.ErrorContains(t, err, "perAgent")
	}, withCollectors)
}

func TestAMoveKeepsTheRoomOnBothMachines(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a", withGPUs(2))
		spec := keeping(agent.Move, 0)
		spec.Needs.Resources = oneGPU
		f.submit("j", spec)
		f.submit("second", spec)
		f.dataHost("b")
		_, err := f.move(t.Context(), moveOf("j", "", datacopy.StepCopying, func() {
			require.ErrorContains(t, f.moveTo("second", ""), "kept their capacity")
			f.submit("new", spec)
			f.requireState("new", agent.Waiting, "")
		}))
		require.NoError(t, err)
		pass(time.Second)
		require.ElementsMatch(t, []string{"j@a new", "second@a new", "j@b 1", "new@a new"}, f.takeHistory())
	})
}

func TestMembersOfAnOrderedSetMoveOneAtATime(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		zone := func(name string) func(*agent.Config) {
			return func(cfg *agent.Config) { cfg.Object.(*machine).Status.Tools = map[string]string{"zone": name} }
		}
		for _, name := range []string{"a", "b", "c"} {
			f.dataHost(name, zone(name))
		}
		set := groupSets.New()
		set.Namespace, set.Name, set.Spec.Ordered, set.Spec.Replicas = "default", "crew", true, new(int32(3))
		set.Spec.Template.Spec = keeping(agent.Move, 0)
		set.Spec.Template.Spec.Lingers, set.Spec.Template.Spec.Needs.Spread = 5, []agent.Spread{{Label: "zone", Max: 1}}
		require.NoError(t, errOf(client.For(f.cp.Client(), groupSets).Create(t.Context(), set)))
		pass(time.Minute)
		members, want, done := []string{"crew-0", "crew-1", "crew-2"}, []string{}, make(chan error, 3)
		for _, name := range members {
			from := f.job(name).Status.Agent
			f.dataHost(from+"2", zone(from))
			want = append(want, name+"@"+from+"2 1")
		}
		f.takeHistory()
		for _, name := range members {
			go func() { done <- f.moveTo(name, "") }()
		}
		for range 300 {
			pass(100 * time.Millisecond)
			down := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return f.job(name).Status.Available() })
			require.LessOrEqual(t, len(down), 1)
		}
		for range members {
			require.NoError(t, <-done)
		}
		require.ElementsMatch(t, want, f.takeHistory())

		id := f.dataIDOf("crew-2")
		f.scaleCrew(2)
		pass(time.Minute)
		require.ErrorContains(t, errOf(f.move(t.Context(), controlplane.DataMove{ID: id})), "name the target")
		f.dataHost("d", zone("d"))
		require.NoError(t, errOf(f.move(t.Context(), controlplane.DataMove{ID: id, To: "d"})))
		f.scaleCrew(3)
		pass(time.Minute)
		f.expect("crew-2@d 2")
	}, withGroupSets)
}

func (f *farm) dataIDOf(name string) string {
	pool := datacopy.Pool{Client: f.cp.Client(), Agents: machines.Kind(), Runs: farmConfig().Agents[0].Runs}
	id, err := pool.IDOf(f.t.Context(), datacopy.Unit{Kind: jobs.Kind(), Namespace: "default", Name: name})
	require.NoError(f.t, err)
	return id
}
