package container_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// startHandingOver starts an agent whose BeforeStop takes three seconds. It counts the calls at whose end the container still runs.
func (m *fakeMachine) startHandingOver() *atomic.Int32 {
	var calls atomic.Int32
	cfg := agentConfig(&container.Host{Open: m.open})
	runner := cfg.Runners[0].(agent.Runner[*job])
	runner.BeforeStop = func(context.Context, *agent.Task[*job]) error {
		time.Sleep(3 * time.Second)
		calls.Add(int32(len(m.running())))
		return nil
	}
	cfg.Runners[0] = runner
	m.agent = m.fleet.AddAgent(cfg)
	return &calls
}

func TestBeforeStopIsPartOfTheGracePeriod(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		calls := m.startHandingOver()
		spec := s.script("trap '' TERM; sleep 100000")
		spec.Needs.Policy.GraceSeconds = 10
		s.submit("job", spec)
		s.await("job", agent.UnitStatus.Available)
		s.cancel("job")
		m.fleet.Advance(9 * time.Second)
		require.EqualValues(t, 1, calls.Load())
		require.Len(t, m.running(), 1)
		m.fleet.Advance(1100 * time.Millisecond)
		require.Empty(t, m.running())
	})
}

func TestBeforeStopWithAContainerThatOutlivesTheAgent(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		calls := m.startHandingOver()
		spec := outliving(s.script("sleep 100000"))
		spec.Needs.Policy.GraceSeconds = 10
		s.submit("job", spec)
		s.await("job", agent.UnitStatus.Available)
		s.stop()
		s.start("")
		m.fleet.Advance(time.Second)
		s.kill()
		require.Zero(t, calls.Load())

		s.cancel("job") // the next agent learns this before it has adopted the container
		s.start("")
		s.await("job", agent.UnitStatus.Ended)
		require.EqualValues(t, 1, calls.Load())
		require.Empty(t, m.running())
	})
}
