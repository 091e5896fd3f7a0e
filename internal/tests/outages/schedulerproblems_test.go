package outages

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/scheduler"
)

// faultyPlugin has a fault, for the unit server only.
type faultyPlugin struct{ fault atomic.Value }

func (*faultyPlugin) Name() string { return "Pricing" }

func (p *faultyPlugin) has(c *scheduler.Cycle, fault string) bool {
	return c.Unit.Key().Name == "server" && p.fault.Load() == fault
}

func (p *faultyPlugin) Filter(c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	if p.has(c, "too expensive") {
		return scheduler.Reject("too expensive")
	}
	return nil
}

func (p *faultyPlugin) Score(c *scheduler.Cycle, _ *scheduler.Target) int64 {
	if p.has(c, "Score panicked") {
		panic("boom")
	}
	if p.has(c, "scored -8") {
		return -8
	}
	return 0
}

func (p *faultyPlugin) PreBind(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	if p.has(c, errInjected.Error()) {
		return scheduler.Fail(errInjected)
	}
	return nil
}

func (s *scene) startWithPlugin(fault string, needs func(*agent.Needs)) *faultyPlugin {
	cfg, plugin := platformConfig(), &faultyPlugin{}
	plugin.fault.Store(fault)
	cfg.Agents[0].Stages = []scheduler.Plugin{plugin}
	s.fleet = agenttest.New(s.t, cfg)
	s.fleet.AddAgent(steadyAgent("a"))
	s.fleet.AddAgent(steadyAgent("b")) // a single agent is not scored
	s.applyUnit("server", needs)
	s.applyUnit("other", needs)
	return plugin
}

func failPlugin(s *scene) func() {
	plugin := s.startWithPlugin("Score panicked", restarting)
	return func() { plugin.fault.Store("") }
}

func TestAPluginThatKeepsFailingIsNamed(t *testing.T) {
	for _, fault := range []string{"Score panicked", "scored -8", errInjected.Error()} {
		inScene(t, func(s *scene) {
			plugin := s.startWithPlugin(fault, restarting)
			message := func() string {
				unit, err := client.For(s.client(), apps).Get(s.t.Context(), "default", "server")
				s.must(err)
				return unit.Status.Message
			}
			p := s.awaitProblem(problems.SchedulingFailing)
			require.Equal(s.t, "App default/server", p.Object.String())
			require.Regexp(s.t, "plugin Pricing.*"+fault, p.Message)
			time.Sleep(10 * time.Minute)
			require.Regexp(s.t, "^plugin Pricing.*"+fault, message())
			require.Empty(s.t, describe(s.list().Ended))

			plugin.fault.Store("too expensive")
			s.await(time.Minute, isHealthy)
			time.Sleep(time.Minute)
			require.Contains(s.t, message(), "too expensive")
		})
	}
}

func TestAPluginThatFailsAGangIsNamed(t *testing.T) {
	inScene(t, func(s *scene) {
		s.startWithPlugin("Score panicked", func(n *agent.Needs) { n.Gang, n.GangSize = "pair", 2 })
		require.Contains(s.t, s.awaitProblem(problems.SchedulingFailing).Message, "plugin Pricing")
	})
}

func TestAPluginThatFailsBrieflyIsNoProblem(t *testing.T) {
	inScene(t, func(s *scene) {
		repair := failPlugin(s)
		time.Sleep(20 * time.Second)
		repair()
		time.Sleep(2 * time.Minute)
		require.Empty(s.t, s.eventReasons())
	})
}
