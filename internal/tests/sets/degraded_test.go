package sets_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

func (f *farm) set() *set {
	s, err := client.For(f.Client(), sets).Get(f.t.Context(), "default", "web")
	require.NoError(f.t, err)
	return s
}

func (f *farm) explain(s *server) string {
	explanation, err := f.ControlPlane().ExplainObject(f.t.Context(), s)
	require.NoError(f.t, err)
	return explanation.String()
}

func TestRolloutKeepsTheLastOnlineUnit(t *testing.T) {
	for _, unavailable := range []string{"25%", "2"} {
		t.Run(unavailable, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				away := f.addHost("a", 3)
				f.addHost("b", 1)
				spec := setSpec{Replicas: new(int32(4)), MaxUnavailable: amount(unavailable)}
				spec.Template.Spec.Needs.Policy.OnLost = agent.Stay
				f.create(spec)
				f.addHost("c", 1)
				away.Cut()
				agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool { return s.Status.OfflineReplicas == 3 })
				bounds := f.observe()
				f.roll("2")
				f.await("RolloutComplete")
				require.Equal(t, extremes{5, 1}, bounds())
				require.Equal(t, map[string]int{"a/1": 3, "c/2": 1}, f.tally(hostAndVersion))
			})
		})
	}
}

func TestLostSuccessorReplacesNoLastUnit(t *testing.T) {
	testenv.Long(t)
	for name, replace := range map[string]func(*farm){
		"rollout": func(f *farm) { f.roll("3") },
		"undo":    func(f *farm) { f.roll("1") },
		"drain":   (*farm).evacuateA,
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 2)
				spec := setSpec{Replicas: new(int32(1))}
				spec.Template.Spec.Needs.Policy.OnLost = agent.Stay
				f.create(spec)
				f.Advance(15 * time.Second) // so that a return to this template needs no proof
				f.roll("2")
				f.await("RolloutComplete")
				f.Advance(5 * time.Second)
				f.changeOffer("a", func(o *agent.Offer) { o.Resources = oneSlot })
				away := f.addHost("b", 1)
				last, bounds := f.running(), f.observe()

				replace(f)
				f.Advance(time.Second)
				require.Len(t, f.running(), 2)
				away.Cut()
				f.Advance(2 * time.Minute)
				f.undisturbed(last...)

				away.Heal()
				f.Advance(time.Minute)
				f.await("RolloutComplete")
				require.Equal(t, map[string]int{"b": 1}, f.tally(hostOf))
				require.Equal(t, extremes{2, 1}, bounds())
			})
		})
	}
}

func TestMistypedSelector(t *testing.T) {
	for name, spec := range map[string]setSpec{
		"perAgent": {PerAgent: true}, "ordered": orderedSpec(3), "replicas": {Replicas: new(int32(3)), MaxSurge: amount("0")},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				for _, name := range []string{"a", "b", "c"} {
					f.addHost(name, 1)
				}
				spec.ProgressDeadlineSeconds = 20
				f.create(spec)
				all := f.servers()
				f.change(func(s *setSpec) { s.Template.Spec.Needs.Selector = map[string]string{"zone": "mistyped"} })
				s := f.await("ProgressDeadlineExceeded")
				f.undisturbed(all...)
				require.EqualValues(t, 1, s.Status.StableRevision)
				require.Contains(t, meta.FindStatusCondition(s.Status.Conditions, "Updated").Message, "matches no agent")

				f.change(func(s *setSpec) { s.Template.Spec.Needs.Selector = nil })
				require.EqualValues(t, 3, f.await("RolloutComplete").Status.AvailableReplicas)
			})
		})
	}
}

func TestWarningForATemplateThatMatchesNoAgent(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.create(setSpec{})
		warnings := func(spec string) []string {
			response, err := f.Client().Do(t.Context(), &client.Request{
				Verb: client.Patch, Kind: sets.Kind(), Namespace: "default", Name: "web",
				PatchType: types.MergePatchType, PatchData: []byte(`{"spec":` + spec + `}`),
			})
			require.NoError(t, err)
			return response.Warnings
		}
		require.Empty(t, warnings(`{"template":{"spec":{"version":"2"}}}`))
		require.Contains(t, fmt.Sprint(warnings(`{"template":{"spec":{"needs":{"Agent":"typo"}}}}`)), "the template matches no host")
		require.Empty(t, warnings(`{"paused":true}`))
	})
}

func TestForecastOfADrain(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 9)
		f.create(setSpec{Replicas: new(int32(3))})
		f.setBusy(true, f.servers()[0])
		left := func(forced bool) int {
			f.Advance(time.Second)
			units, err := agents.Config(config().Agents[0]).WithoutSuccessor(t.Context(), f.Client(), "a", forced)
			require.NoError(t, err)
			return len(units[servers.Kind()])
		}
		require.Equal(t, 2, left(false))
		f.queueAlone("once", agent.Needs{Policy: agent.Policy{MaxStarts: 1}})
		f.addHost("b", 2)
		require.Equal(t, 1, left(false))
		require.Equal(t, 2, left(true))
	})
}

func TestEvacuationKeepsTheBudgetPerAgent(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.addHost("b", 1)
		f.create(setSpec{PerAgent: true, MinAvailable: amount("1")})
		for _, name := range []string{"a", "b"} {
			f.changeOffer(name, func(o *agent.Offer) { o.Evacuate = true })
		}
		f.Advance(10 * time.Second)
		require.Len(t, f.servers(), 1)
		last := f.servers()[0]
		require.Contains(t, f.explain(last), "until the other units have gone and its set can spare it")
		f.setBusy(true, last)
		f.Advance(time.Second)
		require.Contains(t, f.explain(last), "stays while it is busy")

		f.setBusy(false, last)
		f.addHost("c", 1)
		f.Advance(10 * time.Second)
		require.Equal(t, map[string]int{"c": 1}, f.tally(hostOf))
	})
}

func declaredSets(t *testing.T) *unitset.Sets {
	declared, err := unitset.New(unitset.Config{Kind: sets.Kind(), Units: servers.Kind(), Agents: hosts.Kind()})
	require.NoError(t, err)
	return declared
}

func stopNothing(func(kind.Instance) error) error { return nil }

func TestDisruptSparesAUnitThatBecomesReadyMeanwhile(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit(setSpec{MinAvailable: amount("1")})
		f.Advance(time.Second)
		waiting := f.servers()[0]
		err := declaredSets(t).Disrupt(t.Context(), f.Client(), waiting, func(check func(kind.Instance) error) error {
			require.NoError(t, check(waiting))
			f.addHost("a", 1)
			return check(agenttest.WaitFor(f.Fleet, servers, waiting.Namespace, waiting.Name, func(s *server) bool {
				return s.Status.Available()
			}))
		})
		require.EqualError(t, err, "it has become ready")
	})
}

func TestDisruptCountsAgents(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 2)
		f.addHost("b", 1) // it has no capacity for the surge
		f.create(setSpec{PerAgent: true, MaxSurge: amount("2"), MinAvailable: amount("2")})
		old := f.servers()
		f.roll("2")
		f.Advance(time.Second)
		f.setBusy(true, old...)
		f.Advance(15 * time.Second)
		require.Equal(t, map[string]int{"a/1": 1, "a/2": 1, "b/1": 1, "/2": 1}, f.tally(hostAndVersion))

		declared := declaredSets(t)
		for _, s := range old {
			err := declared.Disrupt(t.Context(), f.Client(), s, stopNothing)
			require.Equal(t, s.Status.Agent == "a", err == nil, "on %s: %v", s.Status.Agent, err)
		}
	})
}

func TestShutdownDoesNotWaitForAPerAgentUnit(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := hosts.New()
		h.Name, h.Spec.Offer.Resources = "a", oneSlot
		runners := []agent.AnyRunner{agent.Runner[*server]{Kind: servers, Run: runServer}}
		a := f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: runners, DrainTimeout: time.Hour})
		f.create(setSpec{PerAgent: true})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, a.Agent().Drain(ctx))
		a.Stop()
		require.NoError(t, a.Wait())
		require.NoError(t, ctx.Err())
	})
}

func TestLosingAnAgentIsNoRollout(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		away := f.addHost("a", 1)
		f.addHost("b", 1)
		f.create(setSpec{Replicas: new(int32(2))})
		away.Cut()
		f.Advance(3 * time.Minute)
		require.Equal(t, map[string]int{"": 1, "b": 1}, f.tally(hostOf))
		conditions := f.set().Status.Conditions
		require.Equal(t, "RolloutComplete", meta.FindStatusCondition(conditions, "Progressing").Reason)
		require.True(t, meta.IsStatusConditionTrue(conditions, "Updated"))
		require.True(t, meta.IsStatusConditionFalse(conditions, "Available"))

		f.change(func(s *setSpec) { s.Replicas = new(int32(3)) })
		require.True(t, meta.IsStatusConditionFalse(f.await("Scaling").Status.Conditions, "Updated"))
		f.addHost("c", 2)
		require.EqualValues(t, 3, f.await("RolloutComplete").Status.AvailableReplicas)
	})
}

func TestUnitWithoutItsLabelStaysInTheSet(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 3)
		f.create(setSpec{})
		_, err := client.For(f.Client(), servers).Mutate(t.Context(), "default", f.servers()[0].Name, func(s *server) error {
			delete(s.Labels, agent.SetLabel)
			return nil
		})
		require.NoError(t, err)
		f.change(func(s *setSpec) { s.Replicas = new(int32(2)) })
		f.Advance(10 * time.Second)
		require.Len(t, f.servers(), 2)
		require.EqualValues(t, 2, f.set().Status.AvailableReplicas)
	})
}

func TestExplainUnitsThatDoNotRun(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		for name, needs := range map[string]agent.Needs{
			"once": {}, "looping": {Policy: agent.Policy{Restart: agent.Always}}, "large": {Resources: agent.Resources{"slots": 2}},
		} {
			s := &server{Spec: serverSpec{Version: "fails", Needs: needs}}
			s.Namespace, s.Name = "default", name
			_, err := client.For(f.Client(), servers).Create(t.Context(), s)
			require.NoError(t, err)
		}
		f.Advance(20 * time.Second)
		all := f.servers() // by name
		require.Contains(t, f.explain(all[1]), "ended with: broken")
		require.Contains(t, f.explain(all[2]), "it has failed: broken")
		why, err := f.ControlPlane().Explain(t.Context(), all[0])
		require.NoError(t, err)
		require.Contains(t, why.String(), "does not preempt others")
	})
}
