package agent_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

// machineProblem returns what the agent a reports as wrong.
func (f *farm) machineProblem() string { return f.machine("a").Annotations[agentapi.ProblemAnnotation] }

// denyJobs denies agents some verbs on jobs while denied is set.
func denyJobs(denied *atomic.Bool, verbs ...string) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) {
		cfg.Authorizers = []authz.Authorizer{authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			_, isAgent := agentapi.Parse(a.User.Name, a.User.Groups)
			matches := isAgent && a.Resource == "jobs" && slices.Contains(verbs, a.Verb)
			return authz.Decision{Denied: matches && denied.Load(), Reason: "closed for repairs"}, nil
		})}
	}
}

func TestAnAgentThatCannotFollowItsUnitsIsUnhealthy(t *testing.T) {
	for _, verb := range []string{"list", "watch"} {
		t.Run(verb, func(t *testing.T) {
			var denied atomic.Bool
			denied.Store(true)
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a")
				pass(40 * time.Second)
				require.Empty(t, f.machineProblem())
				pass(20 * time.Second)
				require.Contains(t, f.machineProblem(), "it cannot follow its jobs.example.com: ")
				require.Contains(t, f.machineProblem(), "closed for repairs")
				require.EqualValues(t, agentapi.Unhealthy, f.machine("a").Annotations[agentapi.DrainingReasonAnnotation])
				f.submit("j", jobSpec{})
				f.requireState("j", agent.Waiting, "")

				f.stop()
				pass(10 * time.Second)
				f.start()
				pass(15 * time.Second)
				require.NotEmpty(t, f.machineProblem(), "an outage does not clear it")
				f.requireState("j", agent.Waiting, "")

				denied.Store(false)
				pass(35 * time.Second)
				require.Empty(t, f.machineProblem())
				f.expect("+j@a")
				require.Subset(t, f.machineEvents("a"), []string{"AgentUnhealthy", "AgentHealthy"})
			}, denyJobs(&denied, verb))
		})
	}
}

func TestAWatchThatCannotBeRenewedMakesTheAgentUnhealthy(t *testing.T) {
	var denied atomic.Bool
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{})
		denied.Store(true)
		pass(12 * time.Minute)
		require.Contains(t, f.machineProblem(), "closed for repairs")
		f.expect("+j@a")
	}, denyJobs(&denied, "list", "watch"))
}

func TestAUnitThatTheControlPlaneCannotDecodeIsNamed(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s, err := f.cp.Store(t.Context())
		require.NoError(t, err)
		corrupt := &store.PutRequest{Key: []byte("/registry/example.com/jobs/default/j"), Value: []byte("{")}
		_, err = s.Txn(t.Context(), store.Txn{Then: []store.Op{{Put: corrupt}}})
		require.NoError(t, err)
		f.host("a")
		pass(time.Minute)
		require.Contains(t, f.machineProblem(), "jobs/default/j")
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "j", client.IgnoreReadError()))
		pass(35 * time.Second)
		require.Empty(t, f.machineProblem())
	})
}

func TestAnOutageDoesNotMakeAnAgentUnhealthy(t *testing.T) {
	for _, lasts := range []time.Duration{30 * time.Second, 10 * time.Minute} {
		t.Run(fmt.Sprint(lasts), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a")
				f.stop()
				pass(lasts)
				f.start()
				pass(2 * time.Minute)
				f.setCut(true, "a")
				pass(lasts)
				f.setCut(false, "a")
				pass(2 * time.Minute)
				require.True(t, agent.Ready(f.machine("a")))
				require.NotContains(t, f.machineEvents("a"), "AgentUnhealthy")
			})
		})
	}
}

func TestAnAgentFollowsItsUnitsSoonAfterAnOutage(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		for i := range 5 { // since the informer's pause is random
			f.stop()
			pass(2 * time.Minute)
			f.start()
			name := fmt.Sprint("j", i)
			f.submit(name, jobSpec{})
			pass(4 * time.Second)
			f.requireState(name, agent.Running, "a")
			require.NoError(t, f.jobs().Delete(t.Context(), "default", name))
			pass(time.Minute)
		}
	})
}

func TestAWatchThatFailsBetweenGoodHeartbeatsKeepsItsBackoff(t *testing.T) {
	var lists atomic.Int32
	deny := authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
		_, isAgent := agentapi.Parse(a.User.Name, a.User.Groups)
		denied := isAgent && a.Resource == "jobs"
		if denied {
			lists.Add(1)
		}
		return authz.Decision{Denied: denied}, nil
	})
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.stop()
		pass(time.Minute)
		f.start()
		pass(time.Minute)
		lists.Store(0)
		pass(5 * time.Minute)
		require.Positive(t, lists.Load())
		require.LessOrEqual(t, lists.Load(), int32(2*21), "a request and an access review after each pause of 15 to 30 s")
	}, func(cfg *controlplane.Config) { cfg.Authorizers = []authz.Authorizer{deny} })
}

// An agent may be upgraded before the control plane.
func TestARunnerOfAnUndeclaredKindIsNoProblem(t *testing.T) {
	unserved := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1", "Later"))
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", func(cfg *agent.Config) {
			cfg.Runners = append(cfg.Runners, agent.Runner[*job]{Kind: unserved, Run: f.runJob})
		})
		pass(5 * time.Minute)
		require.NotContains(t, f.machineEvents("a"), "AgentUnhealthy")
		f.submit("j", jobSpec{})
		f.expect("+j@a")
	}, func(cfg *controlplane.Config) { cfg.Agents[0].Runs = cfg.Agents[0].Runs[:1] })
}

// The watch ends as soon as the units are asked to stop.
func TestAnAgentWhoseUnitsStopSlowlyIsNotUnhealthy(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", jobSpec{Lingers: 100, Needs: agent.Needs{Policy: agent.Policy{GraceSeconds: 120}}})
		require.NoError(t, a.stop())
		pass(2 * time.Second)
		require.NotContains(t, f.machineEvents("a"), "AgentUnhealthy")
	})
}
