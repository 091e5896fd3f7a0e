package outages

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func isHealthy(l adminapi.ProblemList) bool { return l.Healthy() }

func TestATenantsCrashIsAFailureOnlyByDefault(t *testing.T) {
	for warns, want := range map[bool]adminapi.Severity{false: adminapi.Failure, true: adminapi.Warning} {
		inScene(t, func(s *scene) {
			var broken atomic.Bool
			cfg := platformConfig()
			cfg.Agents[0].UnavailableSetsWarn = warns
			s.fleet = agenttest.New(s.t, cfg)
			a := s.fleet.AddAgent(flakyAgent("a", &broken))
			s.applySet(func(set *setSpec) { restarting(&set.Template.Spec) })
			time.Sleep(2 * time.Minute)

			broken.Store(true)
			time.Sleep(3 * time.Minute)
			require.Equal(s.t, want, s.awaitProblem(problems.SetUnavailable).Severity)
			require.Equal(s.t, warns, new(s.list()).Count().Failures == 0)
			require.Contains(s.t, s.metrics(), `keelson_problems{cause="SetUnavailable",severity="`+string(want)+`"} 1`)

			a.Cut()
			time.Sleep(5 * time.Minute)
			require.Equal(s.t, adminapi.Failure, s.awaitProblem(problems.SetUnavailable).Severity)
			require.Contains(s.t, s.metrics(), `keelson_problems{cause="SetUnavailable",severity="failure"} 1`)
			require.Contains(s.t, s.metrics(), `keelson_problems{cause="SetUnavailable",severity="warning"} 0`)
		})
	}
}

func TestADrainedAgentHasTenMinutesToRestart(t *testing.T) {
	inScene(t, func(s *scene) {
		a := s.startFleet(steadyAgent("a"))
		s.applySet(func(set *setSpec) { restarting(&set.Template.Spec) })
		time.Sleep(2 * time.Minute)
		s.fleet.AddAgent(steadyAgent("b"))
		s.label(agentapi.EvacuateLabel, true)
		time.Sleep(time.Minute)
		stop := func() {
			a.Stop()
			s.must(a.Wait())
		}

		stop()
		time.Sleep(9 * time.Minute)
		require.Regexp(s.t, `keelson_agents{.*state="lost"} 0`, s.metrics())
		require.Regexp(s.t, `keelson_agent_losses_total{.*} 0`, s.metrics())
		a.Restart()
		time.Sleep(2 * time.Minute)
		require.True(s.t, isHealthy(s.list()), describe(s.list().Current))
		require.Empty(s.t, s.eventReasons())

		stop()
		time.Sleep(5 * time.Minute)
		s.fleet.RestartControlPlane() // which must not extend the time
		time.Sleep(5 * time.Minute)
		require.Equal(s.t, adminapi.Failure, s.awaitProblem(problems.MachineNotReady).Severity)

		a.Restart()
		s.await(time.Minute, isHealthy)
		stop()
		s.label(agentapi.EvacuateLabel, false)
		s.awaitProblem(problems.MachineNotReady)
	})
}

func TestACrashLoopWithLongRunsIsOneProblem(t *testing.T) {
	inScene(t, func(s *scene) {
		var repaired atomic.Bool
		cfg := platformAgent("a")
		cfg.Runners = []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: func(ctx context.Context, _ *agent.Task[*app]) error {
			for rungroup.Sleep(ctx, 4*time.Minute) {
				if !repaired.Load() {
					return errInjected
				}
			}
			return nil
		}}}
		s.startFleet(cfg)
		s.applyUnit("server", restarting)
		time.Sleep(30 * time.Minute)
		require.NotNil(s.t, find(s.list().Current, problems.CrashLoop))
		require.Empty(s.t, describe(s.list().Ended))

		repaired.Store(true)
		s.await(11*time.Minute, isHealthy)
	})
}

func TestUnavailableSetsWarnNeedsRuns(t *testing.T) {
	cfg := platformConfig()
	cfg.Listen = "127.0.0.1:0"
	cfg.Agents = []controlplane.Agents{{Kind: machines.Kind(), Units: apps.Kind(), UnavailableSetsWarn: true}}
	_, err := controlplane.New(cfg)
	require.ErrorContains(t, err, "Runs: required with UnavailableSetsWarn")
}

func TestATemplateThatHasNeverFittedIsNoFailure(t *testing.T) {
	inScene(t, func(s *scene) {
		cfg := platformConfig()
		cfg.Agents[0].UnavailableSetsWarn = true
		s.fleet = agenttest.New(s.t, cfg)
		s.fleet.AddAgent(steadyAgent("a"))
		s.applySet(func(set *setSpec) {
			restarting(&set.Template.Spec)
			set.Replicas = new(int32(0))
			set.Template.Spec.Resources = agent.Resources{"slot": 1000}
		})
		time.Sleep(time.Minute)
		s.applySet(func(set *setSpec) { set.Replicas = new(int32(1)) })
		time.Sleep(3 * time.Minute)
		require.Zero(s.t, new(s.list()).Count().Failures, describe(s.list().Current))
	})
}
