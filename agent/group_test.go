package agent_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

var groupSets = orExit(agent.DefineSet[jobSpec](jobs.Kind(), "Crew"))

func withGroupSets(cfg *controlplane.Config) {
	cfg.Kinds = append(cfg.Kinds, groupSets.Kind())
	cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, Sets: groupSets.Kind()}
}

func (f *farm) applyCrew(replicas int32, spec jobSpec) {
	f.t.Helper()
	sets := client.For(f.cp.Client(), groupSets)
	set := groupSets.New()
	set.Namespace, set.Name, set.Spec.Template.Spec = "default", "crew", spec
	if spec.Needs.Data.Keep {
		set.Annotations = map[string]string{"agent.keelson.dev/disposable-data": "true"}
	}
	if _, err := sets.Create(f.t.Context(), set); !apierrors.IsAlreadyExists(err) {
		require.NoError(f.t, err)
	}
	_, err := sets.Mutate(f.t.Context(), "default", "crew", func(s *agent.Set[jobSpec]) error {
		s.Spec.Replicas, s.Spec.Template.Spec = &replicas, spec
		return nil
	})
	require.NoError(f.t, err)
	pass(20 * time.Second)
}

// hostsInZones adds agents whose zone is the first letter of their name.
func (f *farm) hostsInZones(names ...string) {
	for _, name := range names {
		f.host(name, func(cfg *agent.Config) { cfg.Object.(*machine).Status.Tools = map[string]string{"zone": name[:1]} })
	}
}

// jobsPerAgent counts the unfinished jobs by the first letters of their agents' names. Those that wait have an empty key.
func (f *farm) jobsPerAgent(letters int) map[string]int {
	page, err := f.jobs().List(f.t.Context())
	require.NoError(f.t, err)
	counts := map[string]int{}
	for _, j := range page.Items {
		if !j.Status.Ended() {
			counts[j.Status.Agent[:min(letters, len(j.Status.Agent))]]++
		}
	}
	return counts
}

func TestASetIsSpreadOverZonesAndThenOverAgents(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a1", "a2", "a3", "a4", "b1", "b2", "c1")
		f.applyCrew(12, jobSpec{Needs: agent.Needs{Spread: []agent.Spread{{Label: "zone"}, {}}}})
		require.Equal(t, map[string]int{"a1": 1, "a2": 1, "a3": 1, "a4": 1, "b1": 2, "b2": 2, "c1": 4}, f.jobsPerAgent(2))
	}, withGroupSets)
}

func TestRequiredSpreadingHoldsBackMembersButNoRollout(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a1", "a2", "b1")
		f.host("unlabeled")
		spec := jobSpec{Needs: agent.Needs{Spread: []agent.Spread{{Label: "zone", Max: 1}}}}
		f.applyCrew(3, spec)
		require.Equal(t, map[string]int{"a": 1, "b": 1, "": 1}, f.jobsPerAgent(1))

		f.stop()
		f.start()
		pass(time.Minute)
		require.Equal(t, map[string]int{"a": 1, "b": 1, "": 1}, f.jobsPerAgent(1))
		f.hostsInZones("c1")
		require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, f.jobsPerAgent(1))

		spec.Lingers = 1
		f.applyCrew(3, spec)
		require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, f.jobsPerAgent(1))
		page, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		require.False(t, slices.ContainsFunc(page.Items, func(j *job) bool { return j.Spec.Lingers == 0 }))
	}, withGroupSets)
}

func TestAMemberTakesThePlaceOfOneThatHasEnded(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a1", "a2")
		spec := jobSpec{Seconds: 10, Needs: agent.Needs{Gang: "g", GangSize: 1, Spread: []agent.Spread{{Label: "zone", Max: 1}}}}
		f.submit("first", spec)
		f.submit("second", spec)
		f.requireState("second", agent.Waiting, "")
		pass(11 * time.Second)
		require.Equal(t, agent.Running, f.job("second").Status.Phase)
	})
}

func TestAGangThatCannotBeSpreadWaitsAsAWhole(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a", "b")
		for _, name := range []string{"x", "y", "z"} {
			f.submit(name, jobSpec{Needs: agent.Needs{Gang: "g", GangSize: 3, Spread: []agent.Spread{{Max: 1}}}})
		}
		require.Equal(t, map[string]int{"": 3}, f.jobsPerAgent(1))
		f.hostsInZones("c")
		pass(10 * time.Second)
		require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, f.jobsPerAgent(1))
	})
}

func TestInvalidGroupsAreRejected(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for want, needs := range map[string]agent.Needs{
			"no gang":           {WholeGang: true},
			"use Retry":         {WholeGang: true, Gang: "g", GangSize: 2, Policy: agent.Policy{Restart: agent.Always}},
			"allows -1 members": {Spread: []agent.Spread{{Max: -1}}},
			`over "my zone"`:    {Spread: []agent.Spread{{Label: "my zone"}}},
			"twice over agents": {Spread: []agent.Spread{{}, {Max: 1}}},
			"want at most 4":    {Spread: make([]agent.Spread, 5)},
		} {
			_, err := f.jobs().Create(t.Context(), newJob("j", jobSpec{Needs: needs}))
			require.ErrorContains(t, err, want)
		}
	})
}

// peerViews records what each unit last saw of its peers.
type peerViews struct{ sync.Map }

func (v *peerViews) runner() func(*agent.Config) {
	return withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
		for range t.Changes(ctx) {
			peers, err := t.Peers(ctx)
			if err != nil {
				return err
			}
			var view []string
			for _, p := range peers {
				view = append(view, fmt.Sprintf("%d:%s:%d", agent.Index(p), p.Name, p.Status.Port))
			}
			v.Store(t.Unit.Name, strings.Join(view, " "))
		}
		return nil
	}})
}

func (v *peerViews) of(name string) any {
	view, _ := v.Load(name)
	return view
}

func TestMembersOfAGangLearnTheirIndexesAndFollowEachOther(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var views peerViews
		f.host("a", views.runner())
		f.host("b", views.runner())
		member := jobSpec{Needs: agent.Needs{Gang: "g", GangSize: 3, Peers: true, Spread: []agent.Spread{{}}}}
		for _, name := range []string{"w-10", "w-9", "w-8"} {
			f.submit(name, member)
		}
		f.submit("alone", jobSpec{Needs: agent.Needs{Peers: true}})
		f.submit("blind", jobSpec{})
		require.Equal(t, "0:w-8:0 1:w-9:0 2:w-10:0", views.of("w-10"))
		require.Equal(t, "-1:alone:0", views.of("alone"))
		require.Contains(t, f.job("blind").Status.Message, "set Needs.Peers")

		_, err := f.jobs().MutateStatus(t.Context(), "default", "w-9", func(j *job) error { j.Status.Port = 80; return nil })
		require.NoError(t, err)
		pass(time.Second)
		require.Equal(t, "0:w-8:0 1:w-9:80 2:w-10:0", views.of("w-8"))

		require.NoError(t, f.jobs().Delete(t.Context(), "default", "w-9"))
		pass(time.Second)
		require.Equal(t, "0:w-8:0 2:w-10:0", views.of("w-10"))
		f.submit("spare", member)
		require.Equal(t, "0:w-8:0 1:spare:0 2:w-10:0", views.of("w-8"))
	})
}

func TestAnAgentReadsOnlyThePeersOfItsUnits(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a, b := f.host("a"), f.host("b")
		f.submit("j", jobSpec{Needs: agent.Needs{Gang: "g", GangSize: 1, Peers: true, Agent: "a"}})
		f.submit("private", jobSpec{Needs: agent.Needs{Gang: "g", GangSize: 1, Agent: "b"}})
		group := f.job("j").Status.Keelson.Group
		list := func(h *host, namespace string, selector fields.Selector) (int, error) {
			page, err := client.For(h.Client(), jobs).List(t.Context(), client.InNamespace(namespace), client.Fields(selector))
			if err != nil {
				return 0, err
			}
			return len(page.Items), nil
		}
		denied := func(_ int, err error) { require.True(t, apierrors.IsForbidden(err), "%v", err) }
		peers := fields.OneTermEqualSelector(agentapi.GroupField, group)
		require.Equal(t, 1, orExit(list(a, "default", peers)))
		denied(list(b, "default", peers))
		denied(list(a, "", peers))
		denied(list(a, "kube-system", peers))
		denied(list(a, "default", fields.OneTermNotEqualSelector(agentapi.GroupField, group)))
		denied(list(b, "default", fields.OneTermEqualSelector(agentapi.GroupField, "")))

		_, err := client.For(b.Client(), jobs).MutateStatus(t.Context(), "default", "private", func(j *job) error {
			j.Status.Keelson.Group = group
			return nil
		})
		denied(0, err)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		denied(list(a, "default", peers))
	})
}

func TestAStayUnitKnowsItsPeersWhenItStartsOffline(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		var views peerViews
		a := f.host("a", views.runner())
		f.host("b", views.runner())
		for name, on := range map[string]string{"x": "a", "y": "b"} {
			f.submit(name, jobSpec{Needs: agent.Needs{Gang: "g", GangSize: 2, Peers: true, Agent: on, Policy: agent.Policy{OnLost: agent.Stay}}})
		}
		f.crash(a)
		views.Clear()
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "y"))
		f.boot(a.cfg)
		pass(20 * time.Second)
		require.Equal(t, "0:x:0 1:y:0", views.of("x"))
		f.setCut(false, "a")
		pass(2 * time.Minute)
		require.Equal(t, "0:x:0", views.of("x"))
	})
}

func (f *farm) submitWholeGang(specs map[string]jobSpec) {
	for name, spec := range specs {
		spec.Needs.Gang, spec.Needs.GangSize, spec.Needs.WholeGang, spec.Needs.Resources = "g", len(specs), true, oneGPU
		_, err := f.jobs().Create(f.t.Context(), newJob(name, spec))
		require.NoError(f.t, err)
	}
	pass(time.Second)
}

// requireWholeRounds checks that no member has started before all those of the previous round had stopped.
func (f *farm) requireWholeRounds(want string) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	var got strings.Builder
	for _, event := range f.history {
		got.WriteByte(event[0])
	}
	require.Equal(f.t, want, got.String(), "%v", f.history)
}

func TestAWholeGangIsRetriedAndThenFailsTogether(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a", "b", "c", "d")
		retry := agent.Needs{Retry: agent.Retry{Limit: 1, Backoff: time.Second}}
		f.submitWholeGang(map[string]jobSpec{
			"x": {Seconds: 20, Fails: true, Needs: retry}, "y": {Lingers: 8, Needs: retry}, "z": {Needs: retry},
		})
		pass(22 * time.Second)
		f.stop() // while y is stopping
		f.start()
		pass(2 * time.Minute)
		f.requireWholeRounds("+++---+++---")
		require.Equal(t, "Error", f.job("x").Status.Reason)
		for _, name := range []string{"y", "z"} {
			s := f.job(name).Status
			require.Equal(t, "Failed GangFailed 2", fmt.Sprint(s.Phase, " ", s.Reason, " ", s.Starts))
			require.Contains(t, s.Message, "x has ended: broken")
		}

		f.submitWholeGang(map[string]jobSpec{"x2": {Seconds: 5}, "y2": {Seconds: 15}, "z2": {Seconds: 15}})
		pass(time.Minute)
		require.Equal(t, agent.Succeeded, f.job("z2").Status.Phase, "neither the earlier gang nor a success ends it")
	})
}

func TestAWholeGangRestartsAfterAnInterruption(t *testing.T) {
	testenv.Long(t)
	for name, interrupt := range map[string]func(*farm, *host){
		"lost agent":      func(f *farm, h *host) { f.crash(h) },
		"restarted agent": func(f *farm, h *host) { require.NoError(f.t, h.stop()); f.boot(h.cfg) },
		"crashed agent":   func(f *farm, h *host) { f.crash(h); f.setCut(false, "a"); f.boot(h.cfg) },
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.host("a")
				f.host("b")
				f.submitWholeGang(map[string]jobSpec{"x": {Lingers: 2}, "y": {Lingers: 2}})
				f.host("c")
				before := max(f.job("x").Status.Fence, f.job("y").Status.Fence)
				interrupt(f, a)
				pass(3 * time.Minute)
				for _, name := range []string{"x", "y"} {
					s := f.job(name).Status
					require.Equal(t, agent.Running, s.Phase, "%+v", s)
					require.Greater(t, s.Fence, before)
					require.LessOrEqual(t, s.Starts, int32(3))
				}
			})
		})
	}
}

func TestDeletingAMemberFailsAWholeGang(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a", "b")
		f.submitWholeGang(map[string]jobSpec{"x": {}, "y": {}})
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "x"))
		pass(5 * time.Second)
		require.Equal(t, "GangFailed", f.job("y").Status.Reason)
		_, err := f.jobs().Get(t.Context(), "default", "x")
		require.True(t, apierrors.IsNotFound(err), "%v", err)
	})
}
