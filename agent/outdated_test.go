package agent_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// withOutdatedAgents has the agent a report the features of the release before 896201d6 while outdated is set.
func withOutdatedAgents(outdated *atomic.Bool) func(*controlplane.Config) {
	hide := func(_ context.Context, r *admission.Request) error {
		id, _ := agentapi.Parse(r.User.Name, r.User.Groups)
		if lease, ok := r.Object.(*coordinationv1.Lease); ok && outdated.Load() && id.Name == "a" {
			state := agentapi.StateOf(lease)
			state.Features = slices.DeleteFunc(state.Features, func(feature string) bool { return feature == "data-recovery" })
			agentapi.SetState(lease, state)
		}
		return nil
	}
	return func(cfg *controlplane.Config) {
		withTenants(cfg)
		cfg.Admission = append(cfg.Admission, admission.Plugin{Name: "OutdatedAgents", Mutate: hide})
	}
}

func TestAnOutdatedAgentKeepsItsUnitsAndGetsNothingNew(t *testing.T) {
	var outdated atomic.Bool
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		restart := func(asOutdated bool) {
			require.NoError(t, h.stop())
			outdated.Store(asOutdated)
			h = f.boot(h.cfg)
			pass(time.Minute)
		}
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Stay}))
		fence := f.job("j").Status.Fence
		restart(true)
		f.requireState("j", agent.Running, "a")
		require.Equal(t, fence, f.job("j").Status.Fence)
		require.Equal(t, agentapi.OutdatedProblem, f.machineProblem())

		f.submit("new", jobSpec{})
		pass(time.Minute)
		f.requireState("new", agent.Waiting, "")
		require.Contains(t, f.job("new").Status.Message, "machine(s) ran an unsupported release, and needed an upgrade")

		addTimeout := func(s *jobSpec) { s.Needs.Timeout = time.Hour }
		require.ErrorContains(t, f.edit(addTimeout), agentapi.OutdatedProblem)
		_, err := f.jobs().Mutate(t.Context(), "default", "j", func(j *job) error {
			j.Annotations = map[string]string{agentapi.RestartAnnotation: agentapi.RunID(j.Status.Fence, j.Status.Starts)}
			return nil
		})
		require.ErrorContains(t, err, agentapi.OutdatedProblem)

		restart(false)
		f.requireState("new", agent.Running, "a")
		require.Empty(t, f.machineProblem())
		require.NoError(t, f.edit(addTimeout))
	}, withOutdatedAgents(&outdated))
}

func TestARolloutLeavesTheUnitsOfAnOutdatedAgent(t *testing.T) {
	for name, shape := range map[string]func(*crew){
		"replicas":           func(*crew) {},
		"ordered":            func(c *crew) { c.Spec.Ordered = true },
		"ordered, with data": func(c *crew) { c.Spec.Ordered, c.Spec.Template.Spec.Needs.Data.Keep = true, true },
		"per-agent":          func(c *crew) { c.Spec.PerAgent, c.Spec.Replicas = true, nil },
	} {
		t.Run(name, func(t *testing.T) {
			var outdated atomic.Bool
			inFarm(t, func(t *testing.T, f *farm) {
				h, sets := f.host("a"), client.For(f.cp.Client(), crews)
				set := newCrew("c", 1, withPolicy(agent.Policy{OnLost: agent.Stay, Restart: agent.Always}))
				shape(set)
				_, err := sets.Create(t.Context(), set)
				require.NoError(t, err)
				pass(time.Minute)
				require.NoError(t, h.stop())
				outdated.Store(true)
				f.boot(h.cfg)
				if set.Spec.Template.Spec.Needs.Data.Keep { // its successor could not run there
					f.host("b")
				}
				pass(time.Minute)
				f.takeHistory()

				_, err = sets.Mutate(t.Context(), "default", "c", func(c *crew) error {
					c.Spec.Template.Metadata.Annotations = map[string]string{"version": "2"}
					return nil
				})
				require.NoError(t, err)
				pass(5 * time.Minute)
				f.expect()
				set, err = sets.Get(t.Context(), "default", "c")
				require.NoError(t, err)
				require.EqualValues(t, 1, set.Status.AvailableReplicas)
			}, withOutdatedAgents(&outdated))
		})
	}
}
