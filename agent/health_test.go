package agent_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// machineEvents returns the reasons of the events about an agent.
func (f *farm) machineEvents(name string) (reasons []string) {
	page, err := client.For(f.cp.Client(), kind.Event).List(f.t.Context())
	require.NoError(f.t, err)
	for _, e := range page.Items {
		if e.InvolvedObject.Kind == "Machine" && e.InvolvedObject.Name == name {
			reasons = append(reasons, e.Reason)
		}
	}
	return reasons
}

// restartWithDisk restarts an agent with a disk that the test can fill.
func (f *farm) restartWithDisk(h *host, full *atomic.Bool) {
	require.NoError(f.t, h.stop())
	a, err := agent.Join(f.t.Context(), h.cfg)
	require.NoError(f.t, err)
	h.stop = background(f.t, func(ctx context.Context) error {
		return errors.Join(a.Run(agentapi.WithFullDisk(ctx, full.Load)), a.Close())
	})
	pass(time.Second)
}

func TestAgentReportsWhyItDrains(t *testing.T) {
	testenv.Long(t)
	for name, tt := range map[string]struct {
		drainTimeout time.Duration
		ephemeral    bool
		restart      agent.RestartPolicy
		want         agentapi.DrainingReason
	}{
		"stops at once":     {want: agentapi.Restarting},
		"waits for nothing": {drainTimeout: time.Minute, restart: agent.Always, want: agentapi.Restarting},
		"waits for a unit":  {drainTimeout: time.Minute, want: agentapi.Leaving},
		"ephemeral":         {ephemeral: true, want: agentapi.Leaving},
	} {
		t.Run(name, func(t *testing.T) {
			inKit(t, func(t *testing.T, k kit) {
				cfg := k.machineConfig("a")
				cfg.DrainTimeout, cfg.Ephemeral = tt.drainTimeout, tt.ephemeral
				a := k.AddAgent(cfg)
				k.submit("j", jobSpec{Lingers: 5, Needs: agent.Needs{Policy: agent.Policy{Restart: tt.restart}}})
				a.Stop()
				pass(time.Second)
				require.Equal(t, "true", k.machine("a").Labels[agentapi.DrainingLabel])
				require.EqualValues(t, tt.want, k.machine("a").Annotations[agentapi.DrainingReasonAnnotation])
				require.NoError(t, a.Wait())
			})
		})
	}
}

func TestFullDiskTakesNoUnitsAndKeepsItsOwn(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var full atomic.Bool
		a := f.host("a")
		f.restartWithDisk(a, &full)
		f.submit("j", jobSpec{Seconds: 30})
		full.Store(true)
		f.submit("new", withPolicy(agent.Policy{MaxStarts: 1}))
		pass(20 * time.Second)
		f.expect("+j@a")
		f.requireState("new", agent.Waiting, "")
		require.EqualValues(t, agentapi.Unhealthy, f.machine("a").Annotations[agentapi.DrainingReasonAnnotation])
		require.Equal(t, "its disk has less than 64MiB free", f.machine("a").Annotations[agentapi.ProblemAnnotation])

		pass(20 * time.Second)
		const log = "begin\n\n[output was lost here: the agent could not write to its disk]\n"
		require.Equal(t, log, f.output(nil))
		f.restartWithDisk(a, &full)
		require.Equal(t, log, f.output(nil))
		f.expect("-j@a")

		full.Store(false)
		pass(15 * time.Second)
		f.expect("+new@a")
		require.NotContains(t, f.machine("a").Annotations, agentapi.ProblemAnnotation)
		require.Subset(t, f.machineEvents("a"), []string{"AgentUnhealthy", "AgentHealthy"})
		require.NoError(t, a.stop())
		require.Equal(t, log, f.output(nil), "the saved copy")
	})
}

func TestReplicasOutlastARestartAndAFullDisk(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.replicate("web", 2, jobSpec{Lingers: 2, Needs: agent.Needs{Policy: agent.Policy{Restart: agent.Always}}})
		before, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		require.Len(t, before.Items, 2)
		f.host("b")
		var full atomic.Bool
		f.restartWithDisk(a, &full)
		full.Store(true)
		pass(time.Minute)
		f.restartWithDisk(a, &full)
		f.replicate("more", 1, jobSpec{})
		for _, j := range before.Items {
			f.requireState(j.Name, agent.Running, "a")
			require.Equal(t, j.Status.Fence, f.job(j.Name).Status.Fence)
		}
	}, withReplicatedJobs)
}

func TestLogResumesAfterAFullDiskAndAnOutage(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		var full atomic.Bool
		f.restartWithDisk(f.host("a"), &full)
		f.submit("j", jobSpec{Seconds: 60, Needs: agent.Needs{Policy: agent.Policy{Restart: agent.Always}}})
		f.stop()
		full.Store(true)
		pass(70 * time.Second)
		f.start()
		pass(30 * time.Second)
		require.Contains(t, f.machine("a").Annotations, agentapi.ProblemAnnotation)
		full.Store(false)
		pass(time.Minute)
		require.Regexp(t, `^begin\n\n\[output was lost here.*\]\nend\nbegin\n$`, f.output(nil))
	})
}

func TestDiscardedLogIsServedFromItsSavedCopy(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		runner := agent.Runner[*job]{SavedLogBytes: 4, Run: func(_ context.Context, t *task) error {
			_, err := fmt.Fprint(t.Log, strings.Repeat(".", 396), "done")
			return err
		}}
		f.host("a", withRunner(runner), func(cfg *agent.Config) { cfg.MaxTotalLogBytes = 1000 })
		f.submit("j", jobSpec{})
		f.submit("deleted", jobSpec{})
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "deleted"))
		pass(time.Second)
		f.submit("second", jobSpec{})
		require.Len(t, f.output(nil), 400)
		f.submit("third", jobSpec{})
		require.Regexp(t, `^\[.*396 .*\]\ndone$`, f.output(nil))
	})
}

func TestLostAgentHasItsTimeOfLoss(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.setCut(true, "a")
		lost := time.Now().Add(timeout)
		pass(3 * timeout)
		f.stop()
		f.start()
		pass(2 * timeout)
		since, err := time.Parse(time.RFC3339, f.machine("a").Annotations[agentapi.OfflineSinceAnnotation])
		require.NoError(t, err)
		require.WithinDuration(t, lost, since, timeout/4)
		f.setCut(false, "a")
		pass(timeout)
		require.NotContains(t, f.machine("a").Annotations, agentapi.OfflineSinceAnnotation)
	})
}
