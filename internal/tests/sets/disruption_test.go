package sets_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestScalingDownSparesBusyAndCostlyUnits(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 10)
		f.create(setSpec{Replicas: new(int32(5)), MinAvailable: amount("5")})
		all := f.servers()
		f.setBusy(true, all[0])
		require.NoError(t, f.mark(all[1], func(s *serverStatus) { s.Cost = 1 }))
		f.change(func(s *setSpec) { s.Replicas = new(int32(2)) })
		f.await("RolloutComplete")
		f.undisturbed(all[0], all[1])

		f.change(func(s *setSpec) { s.Replicas = new(int32(0)) })
		f.Advance(time.Minute)
		require.Len(t, f.servers(), 1)
		f.undisturbed(all[0])
		f.setBusy(false, all[0])
		agenttest.WaitGone(f.Fleet, servers, "default", all[0].Name)
	})
}

func TestRolloutWaitsForBusyUnits(t *testing.T) {
	for name, spec := range map[string]setSpec{"replicas": {Replicas: new(int32(2))}, "perAgent": {PerAgent: true}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 2)
				f.addHost("b", 2)
				spec.ProgressDeadlineSeconds = 20
				f.create(spec)
				all := f.servers()
				f.setBusy(true, all...)
				f.roll("2")
				f.Advance(time.Minute)
				f.await("WaitingForBusyUnits")
				f.undisturbed(all...)
				f.setBusy(false, all[0])
				f.Advance(time.Minute)
				require.EqualValues(t, 2, f.await("WaitingForBusyUnits").Status.StableRevision)
				f.undisturbed(all[1])
				f.setBusy(false, all[1])
				f.await("RolloutComplete")
				require.Equal(t, map[string]int{"2": 2}, f.tally(version))
			})
		})
	}
}

// TestUnitBecomesBusyAfterTheDecision makes a unit busy while the request that would stop it is on its way.
func TestUnitBecomesBusyAfterTheDecision(t *testing.T) {
	for name, disrupt := range map[string]func(*farm){
		"scale":    func(f *farm) { f.change(func(s *setSpec) { s.Replicas = new(int32(0)) }) },
		"rollout":  func(f *farm) { f.roll("2") },
		"evacuate": func(f *farm) { f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true }) },
		"preempt":  func(f *farm) { f.addUrgent("urgent") },
	} {
		t.Run(name, func(t *testing.T) {
			var armed atomic.Pointer[farm]
			race := admission.Plugin{Name: "race", Validate: func(_ context.Context, r *admission.Request) error {
				old, isServer := r.Old.(*server)
				now, _ := r.Object.(*server)
				stops := r.Verb == client.Delete || (now != nil && now.Status.Phase == agent.Stopping)
				if isServer && stops {
					if f := armed.Swap(nil); f != nil {
						assert.NoError(t, f.mark(old, func(s *serverStatus) { s.Busy = true }))
					}
				}
				return nil
			}}
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 1)
				f.create(setSpec{MaxSurge: amount("0"), MaxUnavailable: amount("1")})
				only := f.servers()[0]
				armed.Store(f)
				disrupt(f)
				f.Advance(time.Minute)
				require.Nil(t, armed.Load(), "nothing tried to stop the unit")
				f.undisturbed(only)

				f.setBusy(false, only)
				f.Advance(time.Millisecond)
				err := f.mark(only, func(s *serverStatus) { s.Busy = true })
				require.True(t, apierrors.IsForbidden(err), "a unit that is stopping became busy: %v", err)
			}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{race} })
		})
	}
}

func TestStoppingUnitCannotReportBusyWithItsReadiness(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		reported := make(chan error, 1)
		run := func(ctx context.Context, task *agent.Task[*server]) error {
			_ = runServer(ctx, task) // the version 1 does not fail
			reported <- task.UpdateStatus(context.WithoutCancel(ctx), func(s *server) { s.Status.Busy, s.Status.Ready = true, true })
			return nil
		}
		h := hosts.New()
		h.Name, h.Spec.Offer.Resources = "a", oneSlot
		f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: []agent.AnyRunner{agent.Runner[*server]{Kind: servers, Run: run}}})
		f.create(setSpec{})
		only := f.servers()[0]
		f.change(func(s *setSpec) { s.Replicas = new(int32(0)) })
		require.ErrorContains(t, <-reported, "cannot become busy")
		agenttest.WaitGone(f.Fleet, servers, "default", only.Name)
	})
}

func TestAnnotationDoesNotOverrideTheApplicationsAgent(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.addHost("b", 1)
		s := &server{Spec: serverSpec{Version: "1", Needs: agent.Needs{Agent: "a"}}}
		s.Namespace, s.Name, s.Annotations = "default", "pinned", map[string]string{agentapi.AgentAnnotation: "b"}
		_, err := client.For(f.Client(), servers).Create(t.Context(), s)
		require.NoError(t, err)
		s = agenttest.WaitFor(f.Fleet, servers, "default", "pinned", func(s *server) bool { return s.Status.Available() })
		require.Equal(t, "a", s.Status.Agent)
	})
}

func TestPausedSetKeepsUnitsThatItsNewSelectorExcludes(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.addHost("b", 1)
		f.create(setSpec{PerAgent: true})
		all := f.servers()
		f.change(func(s *setSpec) {
			s.Paused, s.Template.Spec.Needs.Selector = true, map[string]string{"zone": "mistyped"}
		})
		f.Advance(time.Minute)
		paused := f.await("Paused")
		f.undisturbed(all...)
		require.EqualValues(t, 1, paused.Status.StableRevision)
		require.True(t, meta.IsStatusConditionFalse(paused.Status.Conditions, "Updated"))

		f.changeOffer("a", func(o *agent.Offer) { o.Labels = map[string]string{"zone": "mistyped"} })
		f.change(func(s *setSpec) { s.Paused = false })
		for _, s := range all {
			agenttest.WaitGone(f.Fleet, servers, "default", s.Name)
		}
	})
}

// The surge cannot be placed until a busy unit has gone, which says nothing about the new template.
func TestDeadlineWaitsWhileBusyUnitsFillTheAgents(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 4)
		f.create(setSpec{Replicas: new(int32(4)), ProgressDeadlineSeconds: 20})
		all := f.servers()
		f.setBusy(true, all...)
		f.roll("2")
		f.Advance(time.Minute)
		require.EqualValues(t, 1, f.await("WaitingForBusyUnits").Status.StableRevision)
		f.setBusy(false, all...)
		f.await("RolloutComplete")
		require.Equal(t, map[string]int{"2": 4}, f.tally(version))
	})
}

func TestEvacuationKeepsTheBudget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 10)
		f.create(setSpec{Replicas: new(int32(4)), MinAvailable: amount("75%")})
		busy := f.servers()[0]
		f.setBusy(true, busy)
		bounds := f.observe()
		f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(time.Minute)
		require.Equal(t, 3, f.tally(hostOf)["a"], "no other agent has capacity")

		f.addHost("b", 10)
		f.roll("2") // shares the budget
		f.await("WaitingForBusyUnits")
		require.Equal(t, 1, f.tally(hostOf)["a"])
		f.undisturbed(busy)
		f.setBusy(false, busy)
		f.await("RolloutComplete")
		require.Equal(t, map[string]int{"b/2": 4}, f.tally(hostAndVersion))
		require.Equal(t, extremes{5, 3}, bounds())
	})
}

func TestDrainMovesIdleReplicas(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 10)
		f.create(setSpec{Replicas: new(int32(2)), MinAvailable: amount("100%")})
		f.addHost("b", 10)
		bounds := f.observe()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, a.Agent().Drain(ctx))
		require.Equal(t, extremes{3, 2}, bounds())
	})
}

func TestEvacuationWaitsForABusyUnitWithoutASet(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.addUrgent("alone")
		unit := agenttest.WaitFor(f.Fleet, servers, "default", "alone", func(s *server) bool { return s.Status.Available() })
		f.setBusy(true, unit)
		f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(time.Minute)
		f.undisturbed(unit)
		f.setBusy(false, unit)
		agenttest.WaitFor(f.Fleet, servers, "default", "alone", func(s *server) bool { return s.Status.Reason == "Evacuated" })
	})
}

func TestPreemptionKeepsTheBudget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 4)
		f.create(setSpec{Replicas: new(int32(4)), MinAvailable: amount("3")})
		all := f.servers()
		f.setBusy(true, all[0])
		for i, cost := range []int32{-9, 5, -1, 2} {
			require.NoError(t, f.mark(all[i], func(s *serverStatus) { s.Cost = cost }))
		}
		bounds := f.observe()
		for _, name := range []string{"x", "y", "z"} {
			f.addUrgent(name)
		}
		f.Advance(time.Minute)
		require.Equal(t, 3, bounds().fewestAvailable)
		f.undisturbed(all[0], all[1], all[3])
		require.Equal(t, 1, f.tally(hostAndVersion)["a/urgent"])

		f.change(func(s *setSpec) { s.MinAvailable = amount("2") })
		f.Advance(5 * time.Second)
		f.undisturbed(all[0], all[1])
		require.Equal(t, 2, f.tally(hostAndVersion)["a/urgent"])
	})
}

// addUrgent creates a unit that preempts those of the set.
func (f *farm) addUrgent(name string) {
	s := &server{Spec: serverSpec{Version: "urgent", Needs: agent.Needs{Resources: oneSlot, Priority: 1, Preempts: true}}}
	s.Namespace, s.Name = "default", name
	_, err := client.For(f.Client(), servers).Create(f.t.Context(), s)
	require.NoError(f.t, err)
}
