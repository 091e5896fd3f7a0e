package sets_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func (f *farm) evacuateA() { f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true }) }

func TestDrainStartsSuccessorsFirst(t *testing.T) {
	testenv.Long(t)
	for _, c := range []struct {
		surge, unavailable string
		slots              int64
		want               extremes
		left               int
	}{
		{"1", "0", 4, extremes{5, 4}, 0}, {"25%", "25%", 4, extremes{5, 4}, 0}, {"0", "1", 4, extremes{4, 3}, 0},
		{"100%", "", 2, extremes{8, 2}, 0}, {"1", "", 0, extremes{5, 0}, 0}, {"0", "", 0, extremes{4, 0}, 0},
		{"100%", "0", 2, extremes{8, 4}, 2}, {"1", "50%", 0, extremes{5, 2}, 2}, {"0", "1", 0, extremes{4, 3}, 3},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 4)
				f.create(setSpec{Replicas: new(int32(4)), MaxSurge: amount(c.surge), MaxUnavailable: amount(c.unavailable)})
				f.addHost("b", c.slots)
				bounds := f.observe()
				f.evacuateA()
				f.Advance(30 * time.Second)
				require.Equal(t, c.want, bounds())
				require.Equal(t, c.left, f.tally(hostOf)["a"])
			})
		})
	}
}

func TestDrainWaitsForSlowSuccessorsAcrossAnOutage(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 2)
		f.create(setSpec{Replicas: new(int32(2))})
		all := f.servers()
		f.evacuateA()
		f.Advance(time.Second)
		f.StopControlPlane()
		f.Advance(20 * time.Second)
		f.RestartControlPlane()
		f.addHostThatRuns("b", 2, func(ctx context.Context, task *agent.Task[*server]) error {
			time.Sleep(time.Minute)
			return runServer(ctx, task)
		})
		f.Advance(50 * time.Second)
		f.undisturbed(all...)
		f.Advance(2 * time.Minute)
		require.Equal(t, map[string]int{"b": 2}, f.tally(hostOf))
	})
}

func TestDrainDuringABadRollout(t *testing.T) {
	for name, spoil := range map[string]func(*setSpec){
		"hangs":     func(s *setSpec) { s.Template.Spec.Version = "hangs" },
		"too large": func(s *setSpec) { s.Template.Spec.Needs.Resources = agent.Resources{"slots": 99} },
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 2)
				f.create(setSpec{Replicas: new(int32(2)), ProgressDeadlineSeconds: 20})
				f.addHost("b", 4)
				bounds := f.observe()
				f.change(spoil)
				f.evacuateA()
				f.Advance(time.Minute)
				require.Equal(t, extremes{3, 2}, bounds())
				require.Equal(t, map[string]int{"b/1": 2}, f.tally(hostAndVersion))
			})
		})
	}
}

func TestAilingUnitHoldsUpADrainOnlyByMaxUnavailable(t *testing.T) {
	for unavailable, want := range map[string][]int{"0": {3, 3, 3}, "1": {3, 2, 1}} {
		inRig(t, func(t *testing.T, r *rig) {
			all := r.fill(newSet(setSpec{Replicas: new(int32(4)), MaxUnavailable: amount(unavailable)}))
			time.Sleep(10 * time.Minute)
			r.mark(all[0], func(s *serverStatus) { s.Agent, s.Ready = "b", false })
			synctest.Wait()
			controllertest.Mutate(r.ControlPlane, hosts, "", "a", func(h *host) { h.Spec.Offer.Evacuate = true })
			for _, left := range want {
				require.Len(t, r.on("a"), left)
				r.place("b")
			}
		})
	}
}

func TestDrainLeavesPinnedReplicas(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 2)
		var spec setSpec
		spec.Template.Spec.Needs.Agent = "a"
		f.create(spec)
		all := f.servers()
		f.evacuateA()
		f.Advance(time.Minute)
		f.undisturbed(all...)
	})
}

func TestReplacementWithoutRoomForTheSurge(t *testing.T) {
	testenv.Long(t)
	for _, name := range []string{"capacity", "quota", "quota and drain"} {
		t.Run(name, func(t *testing.T) {
			var limited atomic.Pointer[farm]
			quota := admission.Plugin{Name: "quota", Validate: func(_ context.Context, r *admission.Request) error {
				f := limited.Load()
				createsServer := r.Verb == client.Create && r.Kind.Is(servers.Kind()) && r.Subresource == ""
				if f != nil && createsServer && len(f.servers()) >= 4 {
					return errors.New("exceeded quota")
				}
				return nil
			}}
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 4)
				f.create(setSpec{Replicas: new(int32(4))})
				if name != "capacity" {
					limited.Store(f)
					f.addHost("b", 4)
				}
				old, bounds := f.servers(), f.observe()
				if name == "quota and drain" {
					f.evacuateA()
				} else {
					f.roll("2")
				}
				for _, s := range old {
					agenttest.WaitGone(f.Fleet, servers, "default", s.Name)
				}
				require.Equal(t, 3, bounds().fewestAvailable)
			}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{quota} })
		})
	}
}

func TestRolloutKeepsAnIdleUnit(t *testing.T) {
	for _, slots := range []int64{8, 20} {
		t.Run(fmt.Sprint(slots), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", slots)
				f.create(setSpec{Replicas: new(int32(8))})
				f.setBusy(true, f.servers()[:6]...)
				bounds := f.observe()
				f.roll("2")
				f.Advance(time.Minute)
				require.Equal(t, 6, f.tally(version)["1"])
				require.Greater(t, bounds().fewestAvailable, 6)
				f.await("WaitingForBusyUnits")
			})
		})
	}
}

func TestLastIdleUnitOutlastsABusySuccessor(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 4)
		f.create(setSpec{Replicas: new(int32(2)), ProgressDeadlineSeconds: 20})
		old := f.servers()
		f.setBusy(true, old[0])
		f.roll("2")
		f.Advance(time.Second)
		f.setBusy(true, slices.DeleteFunc(f.servers(), func(s *server) bool { return version(s) == "1" })...)
		f.Advance(time.Minute)
		f.await("WaitingForBusyUnits")
		f.undisturbed(old...)
		f.setBusy(false, old[0])
		f.await("RolloutComplete")
	})
}

func TestExclusiveSingletonNeverOverlaps(t *testing.T) {
	testenv.Long(t)
	for name, replace := range map[string]func(*farm){
		"rollout": func(f *farm) { f.roll("2") },
		"drain":   func(f *farm) { f.evacuateA() },
		"drain while busy": func(f *farm) {
			f.setBusy(true, f.servers()...)
			f.evacuateA()
		},
		"drain once lost": func(f *farm) {
			agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool { return s.Status.OfflineReplicas == 1 })
			f.evacuateA()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var running atomic.Int32
				run := func(ctx context.Context, task *agent.Task[*server]) error {
					assert.EqualValues(t, 1, running.Add(1))
					defer running.Add(-1)
					defer time.Sleep(25 * time.Second)
					return runServer(ctx, task)
				}
				a := f.addHostThatRuns("a", 2, run)
				var spec setSpec
				spec.Template.Spec.Needs.Policy = agent.Policy{OnLost: agent.Exclusive, GraceSeconds: 30}
				f.create(spec)
				f.addHostThatRuns("b", 2, run)
				a.Cut()
				replace(f)
				f.Advance(2 * time.Minute)
				require.Equal(t, map[string]int{"b": 1}, f.tally(hostOf))
			})
		})
	}
}

func (f *farm) suspend(all ...*server) {
	for _, s := range all {
		_, err := client.For(f.Client(), servers).Mutate(f.t.Context(), s.Namespace, s.Name, func(s *server) error {
			s.Spec.Needs.Suspended = true
			return nil
		})
		require.NoError(f.t, err)
	}
	f.Advance(5 * time.Second)
}

func TestSuspendedUnitsDoNotBlockARollout(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]setSpec{
		"surge": {Replicas: new(int32(4))}, "no surge": {Replicas: new(int32(4)), MaxSurge: amount("0")}, "perAgent": {PerAgent: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				for _, name := range []string{"a", "b", "c", "d"} {
					f.addHost(name, 2)
				}
				f.create(spec)
				old := f.servers()
				f.setBusy(true, old[:2]...)
				f.suspend(old[:3]...)
				f.roll("2")
				f.await("WaitingForBusyUnits")
				require.Equal(t, 2, f.tally(version)["1"])

				f.suspend(slices.DeleteFunc(f.servers(), func(s *server) bool { return version(s) == "1" })...)
				f.setBusy(false, old[:2]...)
				require.Equal(t, "Current", kstatus(f.await("RolloutComplete")))
			})
		})
	}
}

func TestPerAgentUnitsGoLast(t *testing.T) {
	for name, empty := range map[string]func(*farm, *agenttest.Agent){
		"evacuate": func(f *farm, _ *agenttest.Agent) { f.evacuateA() },
		"stop":     func(_ *farm, a *agenttest.Agent) { a.Stop() },
		"leave":    func(f *farm, a *agenttest.Agent) { require.NoError(f.t, a.Agent().Leave(f.t.Context())) },
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				stopped := make(chan string, 2)
				a := f.addHostThatRuns("a", 2, func(ctx context.Context, task *agent.Task[*server]) error {
					err := runServer(ctx, task)
					if version(task.Unit) == "urgent" {
						time.Sleep(7 * time.Second)
					}
					stopped <- version(task.Unit)
					return err
				})
				f.addUrgent("work")
				f.create(setSpec{PerAgent: true})
				empty(f, a)
				f.Advance(10 * time.Second)
				require.Len(t, stopped, 2)
				require.Equal(t, "urgent", <-stopped)
			})
		})
	}
}

func TestRestartingAgentKeepsItsUnits(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 2)
		f.create(setSpec{Replicas: new(int32(2))})
		f.addHost("b", 2)
		all := f.servers()
		a.Stop()
		require.NoError(t, a.Wait())
		a.Restart()
		f.Advance(10 * time.Second)
		f.undisturbed(all...)
	})
}
