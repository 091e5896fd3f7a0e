package agent_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func TestAContainerFallsAsleepAcrossACrashOfItsAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, stopping := agenttest.New(t, farmConfig()), make(chan struct{})
		run := func(ctx context.Context, _ *task) error {
			handle := agentapi.RunOf(ctx)
			if handle.Adopted() {
				return errors.New("signal: terminated")
			}
			if err := handle.Outlive(); err != nil {
				return err
			}
			handle.Started()
			<-ctx.Done()
			close(stopping)
			time.Sleep(time.Second)
			return nil
		}
		m, runner := machines.New(), agent.Runner[*job]{Kind: jobs, Run: run}
		private.Of(&runner).Backend = bareBackend{}
		m.Name = "a"
		a := fleet.AddAgent(agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner}})
		spec := withPorts(agent.Policy{MaxStarts: 1})
		spec.Needs.SleepAfter = time.Minute
		_, err := client.For(fleet.Client(), jobs).Create(t.Context(), newJob("j", spec))
		require.NoError(t, err)
		<-stopping
		a.Crash()
		a.Restart()
		j := agenttest.WaitFor(fleet, jobs, "default", "j", func(j *job) bool { return j.Status.Ended() || j.Status.Asleep() })
		require.True(t, j.Status.Asleep(), "%s: %s", j.Status.Phase, j.Status.Message)
	})
}

func TestAnEvictionCannotPassForSleep(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", withPolicy(agent.Policy{MaxStarts: 1}))
		for _, reason := range []string{unitstate.ReasonAsleep, string(unitstate.CauseWaking)} {
			err := f.writeUnitStatus(f.cp.Client(), func(s *agent.UnitStatus) { s.Phase, s.Reason = agent.Stopping, reason })
			require.ErrorContains(t, err, "choose another")
		}
		pass(10 * time.Second)
		f.expect("+j@a")
	})
}
