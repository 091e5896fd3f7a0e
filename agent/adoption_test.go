package agent_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// bareBackend has no runtime. It gives a Run function its agentapi.Run.
type bareBackend struct{}

type bareEngine struct{ agentapi.EngineConfig }

func (bareBackend) NewEngine(cfg agentapi.EngineConfig) (agentapi.Engine, error) {
	return bareEngine{cfg}, nil
}

func (e bareEngine) Run(ctx context.Context) error {
	e.Swept(nil)
	<-ctx.Done()
	return nil
}

// outlivingHost calls run for runs that outlive the agent.
func (f *farm) outlivingHost(run func(context.Context, *task) error) *host {
	runner := agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
		handle := agentapi.RunOf(ctx)
		if !handle.Adopted() {
			if err := handle.Outlive(); err != nil {
				return err
			}
		}
		handle.Started()
		return run(ctx, t)
	}}
	private.Of(&runner).Backend = bareBackend{}
	return f.host("a", withRunner(runner))
}

func loseContainer(context.Context, *task) error { return agentapi.ErrLost }

func TestALostContainerWithoutAStartLeftFailsItsUnit(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.outlivingHost(loseContainer)
		f.submit("j", withPolicy(agent.Policy{MaxStarts: 1}))
		pass(3 * time.Minute)
		f.requireState("j", agent.Failed, "a")
		require.Equal(t, "ContainerLost", f.job("j").Status.LastStop().Reason)
	})
}

func TestARecordedRunThatTheAgentHasStoppedStartsAgain(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.outlivingHost(f.runVersion)
		f.submit("j", jobSpec{})
		require.NoError(t, h.stop())

		// An agent that is revoked detaches nothing, and leaves this outcome.
		paths, err := filepath.Glob(filepath.Join(h.cfg.DataDir, "units", "*", "*", "run.json"))
		require.NoError(t, err)
		require.Len(t, paths, 1)
		data, err := os.ReadFile(paths[0])
		require.NoError(t, err)
		var record map[string]json.RawMessage
		require.NoError(t, json.Unmarshal(data, &record))
		record["outcome"] = json.RawMessage(`{"phase":"Bound","reason":"AgentStopped","message":"the agent was stopped"}`)
		data, err = json.Marshal(record)
		require.NoError(t, errors.Join(err, os.WriteFile(paths[0], data, 0o600)))

		f.boot(h.cfg)
		pass(3 * time.Minute)
		f.expect("+v0", "-stopped", "+v0")
		f.requireState("j", agent.Running, "a")
	})
}

func TestAnEvictionWithAReasonOfTheAgentStopsTheUnit(t *testing.T) {
	testenv.Long(t)
	for _, reason := range []string{"SpecChanged", "ContainerLost"} {
		inFarm(t, func(t *testing.T, f *farm) {
			f.host("a")
			f.submit("j", jobSpec{})
			require.NoError(t, f.writeUnitStatus(f.cp.Client(), func(s *agent.UnitStatus) { s.Phase, s.Reason = agent.Stopping, reason }))
			pass(10 * time.Second)
			f.expect("+j@a", "-j@a", "+j@a")
		})
	}
}

func TestAnIncompleteReplayTakesNoOutputFromTheNextRun(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.outlivingHost(func(ctx context.Context, t *task) error {
			if handle := agentapi.RunOf(ctx); handle.Adopted() { // the runtime's log has not survived a reboot
				handle.ReplayLog(0)
				return agentapi.ErrLost
			}
			_, _ = fmt.Fprintln(t.Log, "start", t.Unit.Status.Starts)
			return f.runVersion(ctx, t)
		})
		f.submit("j", jobSpec{})
		require.NoError(t, h.stop())
		f.boot(h.cfg)
		pass(10 * time.Second)
		require.Equal(t, "start 1\nstart 2\n", f.output(nil))
	})
}

func TestAnInconclusiveStartupProbeDoesNotFailTheRun(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		var up atomic.Bool
		f.probedHost(agent.Probes{Startup: agent.Probe{Period: time.Second, Check: func(context.Context) error {
			if !up.Load() {
				return agentapi.ErrInconclusive
			}
			return nil
		}}})
		f.submit("j", jobSpec{})
		pass(time.Minute)
		up.Store(true)
		pass(2 * time.Second)
		f.expect("+v0")
		require.True(t, f.job("j").Status.Ready)
	})
}

func TestALostStayUnitStartsItsPreparedVersionOffline(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(_ *testing.T, f *farm) {
		d, h := f.startDownloader(staysAlways, func(r *agent.Runner[*job]) {
			private.Of(r).Backend = bareBackend{}
			r.Run = func(ctx context.Context, t *task) error {
				if handle := agentapi.RunOf(ctx); handle.Adopted() {
					return agentapi.ErrLost
				} else if err := handle.Outlive(); err != nil {
					return err
				}
				return f.runVersion(ctx, t)
			}
		})
		f.setVersion(1)
		f.crash(h)
		d.broken.Store(true)
		f.boot(h.cfg)
		pass(30 * time.Second)
		f.expect("-stopped", "+v0")
	})
}

func TestAnAgentWithAnInvalidObjectLeavesItsRunsAlone(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.outlivingHost(func(ctx context.Context, _ *task) error {
			<-ctx.Done()
			f.record(fmt.Sprint("detached: ", agentapi.RunOf(ctx).Detached()))
			return nil
		})
		f.submit("j", jobSpec{})
		require.NoError(t, h.stop())
		h.cfg.Object.(*machine).Status.GPUs = -1
		require.ErrorContains(t, f.boot(h.cfg).stop(), "register Config.Object")
		f.expect("detached: true", "detached: true")
	})
}
