package agent_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// recordCauses returns a runner whose units run until they are stopped, and a function that checks the cause of a stop.
func recordCauses(t *testing.T) (agent.Runner[*job], func(want error, prefix string)) {
	causes := make(chan error, 10)
	runner := agent.Runner[*job]{Kind: jobs, Run: func(ctx context.Context, _ *task) error {
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return nil
	}}
	return runner, func(want error, prefix string) {
		t.Helper()
		require.Len(t, causes, 1)
		cause := <-causes
		require.True(t, strings.HasPrefix(cause.Error(), prefix), cause)
		for _, known := range []error{
			agent.ErrCanceled, agent.ErrDeleted, agent.ErrSuspended, agent.ErrEvicted, agent.ErrSpecChanged, agent.ErrAgentStopped,
			agent.ErrSessionExpired, agent.ErrUnbound, agenttest.ErrCrashed,
		} {
			require.Equal(t, errors.Is(want, known), errors.Is(cause, known), "%v is %v", cause, known)
		}
	}
}

// delayStopRequests makes the agent see a new spec long before the control plane's reaction to it.
func delayStopRequests(cfg *controlplane.Config) {
	cfg.Admission = []admission.Plugin{{Name: "Slow", Validate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Phase == agent.Stopping {
			<-time.After(5 * time.Second)
		}
		return nil
	}}}
}

func TestCausesOfCancellation(t *testing.T) {
	testenv.Long(t)
	edit := func(change func(*jobSpec)) func(*farm, *host) error {
		return func(f *farm, _ *host) error { return f.edit(change) }
	}
	for prefix, c := range map[string]struct {
		stop func(*farm, *host) error
		want error
	}{
		"Suspended: ":   {edit(func(s *jobSpec) { s.Needs.Suspended = true }), agent.ErrSuspended},
		"Canceled: ":    {edit(func(s *jobSpec) { s.Needs.Canceled = true }), agent.ErrCanceled},
		"Reassigned: ":  {edit(func(s *jobSpec) { s.Needs.Agent = "b" }), agent.ErrEvicted},
		"SpecChanged: ": {edit(func(s *jobSpec) { s.Lingers = 1 }), agent.ErrSpecChanged},
		"Deleted: ":     {func(f *farm, _ *host) error { return f.jobs().Delete(f.t.Context(), "default", "j") }, agent.ErrDeleted},
		"AgentLeft: ":   {func(f *farm, h *host) error { return h.Leave(f.t.Context()) }, agent.ErrEvicted},
		"AgentStopped:": {func(_ *farm, h *host) error { return h.stop() }, agent.ErrAgentStopped},
		"Preempted: ": {func(f *farm, _ *host) error {
			f.submit("urgent", jobSpec{Needs: agent.Needs{Resources: oneGPU, Priority: 1, Preempts: true}})
			return nil
		}, agent.ErrEvicted},
	} {
		for _, onLost := range []agent.LossPolicy{agent.Move, agent.Exclusive} {
			t.Run(prefix+string(onLost), func(t *testing.T) {
				inFarm(t, func(t *testing.T, f *farm) {
					runner, expect := recordCauses(t)
					h := f.host("a", withRunner(runner))
					f.submit("j", withPolicy(agent.Policy{Restart: agent.Always, OnLost: onLost}))
					require.NoError(t, c.stop(f, h))
					pass(10 * time.Second)
					expect(c.want, prefix)
				}, delayStopRequests)
			})
		}
	}
}

func TestANewSpecRestartsAUnitIfDryRunsAreDenied(t *testing.T) {
	testenv.Long(t)
	denyDryRuns := func(cfg *controlplane.Config) {
		cfg.Admission = []admission.Plugin{{Name: "SideEffects", Validate: func(_ context.Context, r *admission.Request) error {
			if _, ok := r.Object.(*job); ok && r.DryRun {
				return errors.New("dry runs are not supported")
			}
			return nil
		}}}
	}
	inFarm(t, func(t *testing.T, f *farm) {
		runner, expect := recordCauses(t)
		f.host("a", withRunner(runner))
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Lingers = 1 }))
		pass(time.Minute)
		expect(agent.ErrSpecChanged, "SpecChanged: ")
		require.EqualValues(t, 2, f.job("j").Status.Starts)
	}, denyDryRuns)
}

func TestCausesInTheKit(t *testing.T) {
	inKit(t, func(t *testing.T, k kit) {
		runner, expect := recordCauses(t)
		cfg := k.machineConfig("a")
		cfg.Runners = []agent.AnyRunner{runner}
		a := k.AddAgent(cfg)
		k.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive}))
		a.Cut()
		k.Advance(timeout)
		expect(agent.ErrSessionExpired, "SessionExpired: ")
		a.Heal()
		k.awaitStart(2)
		k.Advance(time.Second)
		a.Crash()
		expect(agenttest.ErrCrashed, "AgentCrashed: ")

		a.Restart()
		k.awaitStart(3)
		k.Advance(time.Second)
		a.Stop() // it drains
		a.Crash()
		expect(agenttest.ErrCrashed, "AgentCrashed: ")
	})
}

func TestAnEvictionIsAnEvictionWhateverItsReason(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		runner, expect := recordCauses(t)
		f.host("a", withRunner(runner))
		f.submit("j", jobSpec{})
		for _, reason := range []string{"Canceled", "Suspended", "GangFailed", "WaitTimedOut", "Deleted", "Unschedulable", "Error"} {
			require.NoError(t, f.writeUnitStatus(f.cp.Client(), func(s *agent.UnitStatus) { s.Phase, s.Reason = agent.Stopping, reason }))
			pass(10 * time.Second)
			expect(agent.ErrEvicted, reason+": ")
			f.requireState("j", agent.Running, "a")
		}
		require.Equal(t, "Evicted", f.job("j").Status.LastStop().Reason, "it has not failed")
		err := f.writeUnitStatus(f.cp.Client(), func(s *agent.UnitStatus) { s.Phase, s.Keelson.Cause = agent.Stopping, "Canceled" })
		require.ErrorContains(t, err, "the control plane maintains")
	})
}
