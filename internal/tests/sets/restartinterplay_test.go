package sets_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/restart"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// finishes checks that the restart of a set ends, and reports what it waits for otherwise.
func (f *farm) finishes(plan *restart.Set) {
	f.t.Helper()
	if err := f.takeSteps(plan.Step); err != nil {
		pending, _ := plan.Step(f.t.Context())
		f.t.Fatalf("%v; it waits for %q", err, pending)
	}
}

func TestUnreadyUnitDoesNotBlockARestart(t *testing.T) {
	for name, late := range map[string]bool{"before": false, "during": true} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var tasks sync.Map
				f.addHostThatRuns("a", 3, func(ctx context.Context, task *agent.Task[*server]) error {
					tasks.Store(task.Unit.Name, task)
					return runServer(ctx, task)
				})
				f.create(withData(setSpec{Replicas: new(int32(3))}))
				units := f.running()
				plan := f.planRestart(f.Client())
				if late {
					f.beginRestart(plan)
				}
				task, _ := tasks.Load(units[2].Name)
				require.NoError(t, task.(*agent.Task[*server]).UpdateStatus(t.Context(), func(s *server) { s.Status.Ready = false }))
				f.Advance(time.Second)
				if !late {
					plan = f.planRestart(f.Client())
				}
				f.finishes(plan)
				require.Equal(t, []int32{2, 2, 2}, f.starts(units...))
			})
		})
	}
}

func TestClaimAvoidsAUnitThatIsToRestart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 2)
		f.create(withData(spareSpec("2", 0, 2)))
		units := f.running()
		a.Freeze()
		f.beginRestart(f.planRestart(f.Client()))
		require.NotEmpty(t, f.reread(units[0]).Annotations[agentapi.RestartAnnotation])
		require.EqualValues(t, 1, f.set().Status.AvailableReplicas)
		var claimed []*server
		for range 2 {
			if s, err := f.tryClaim("", time.Second, nil); err == nil {
				claimed = append(claimed, s)
			}
		}
		a.Thaw()
		f.Advance(time.Minute)
		require.NotEmpty(t, claimed)
		for i, s := range claimed {
			assert.Equal(t, s.Status.Starts, f.reread(s).Status.Starts, "claim %d was restarted under its holder", i)
		}
	})
}

func TestDrainKeepsAUnitThatIsUnreadyInItsRestart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.create(withData(setSpec{MinAvailable: amount("1")}))
		s := f.running()[0]
		f.evacuateA()
		f.Advance(time.Minute)
		f.undisturbed(s)
		assert.NoError(t, f.restartUnit(s))
		f.Advance(time.Minute)
		f.undisturbed(s)
	})
}

func TestRestartDoesNotCountSleepersThatCannotWake(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		agents := map[string]*agenttest.Agent{}
		for _, name := range []string{"a", "b"} {
			agents[name] = f.addHostThatRuns(name, 1, runListening)
		}
		spec := withData(setSpec{Replicas: new(int32(2)), MinAvailable: amount("1")})
		spec.Template.Spec.Needs.Ports, spec.Template.Spec.Needs.SleepAfter = []agent.Port{{Name: "web"}}, time.Minute
		spec.MinAwake = 2
		f.create(spec)
		units := f.running()
		f.change(func(s *setSpec) { s.MinAwake = 0 })
		f.keepAwake(units[0])
		f.Advance(3 * time.Minute)
		require.True(t, f.reread(units[1]).Status.Asleep())
		agents[units[1].Status.Agent].Crash()
		f.Advance(3 * time.Minute)
		_, err := f.planRestart(f.Client()).Step(t.Context())
		require.NoError(t, err)
		f.Advance(2 * time.Minute)
		require.Equal(t, []int32{1}, f.starts(units[0]))
	})
}

func TestTwoRestartsOfAUnitSurviveTheControlPlane(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, agents := f.spreadOut(withData(setSpec{}))
		agents[units[0].Status.Agent].Freeze()
		f.beginRestart(f.planRestart(f.Client()))
		f.beginRestart(f.planRestart(f.Client()))
		f.RestartControlPlane()
		second := f.planRestart(f.Client())
		agents[units[0].Status.Agent].Thaw()
		bounds := f.observe()
		f.finishes(second)
		require.Equal(t, 2, bounds().fewestAvailable)
		require.Equal(t, []int32{2, 2, 2}, f.starts(units...))
	})
}

func TestRolloutAndRestartShareTheBudget(t *testing.T) {
	for name, spec := range map[string]setSpec{
		"replicas": {Replicas: new(int32(3)), MaxSurge: amount("0"), MaxUnavailable: amount("1")},
		"ordered":  orderedSpec(3),
		"perAgent": {PerAgent: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				for _, name := range []string{"a", "b", "c"} {
					f.addHost(name, 1)
				}
				f.create(spec)
				bounds := f.observe()
				f.proposeRestart(f.running()[0])
				f.roll("2")
				for range 40 {
					for _, s := range f.running() {
						if s.Spec.Version == "1" && s.DeletionTimestamp == nil {
							f.proposeRestart(s)
							f.Advance(time.Millisecond)
							break
						}
					}
					f.Advance(time.Second)
				}
				f.await("RolloutComplete")
				require.Equal(t, 2, bounds().fewestAvailable)
			})
		})
	}
}

func TestRestartEndsWhenItsSetShrinksOrGoes(t *testing.T) {
	for _, name := range []string{"one", "zero", "deleted"} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.spreadOut(withData(setSpec{}))
				plan := f.planRestart(f.Client())
				f.beginRestart(plan)
				switch name {
				case "deleted":
					require.NoError(t, client.For(f.Client(), sets).Delete(t.Context(), "default", "web"))
					require.ErrorContains(t, f.takeSteps(plan.Step), "not found")
					return
				case "one":
					f.change(func(s *setSpec) { s.Replicas = new(int32(1)) })
				default:
					f.change(func(s *setSpec) { s.Replicas = new(int32(0)) })
				}
				f.finishes(plan)
				f.await("RolloutComplete")
			})
		})
	}
}

func TestRestartLetsConnectionsFinish(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 1, runListening)
		spec := withData(setSpec{})
		spec.Template.Spec.Needs.Ports, spec.Template.Spec.Needs.DrainPeriod = []agent.Port{{Name: "web"}}, 20*time.Second
		f.create(spec)
		s := f.running()[0]
		f.keepAwake(s)
		plan := f.planRestart(f.Client())
		f.beginRestart(plan)
		f.Advance(15 * time.Second)
		require.Equal(t, []int32{1}, f.starts(s))
		require.False(t, f.reread(s).Status.Available())
		f.finishes(plan)
		require.Equal(t, unitstate.ReasonRestarted, f.reread(s).Status.LastStop().Reason)
	})
}
