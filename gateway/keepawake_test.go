package gateway_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/gateway"
)

// startTask starts the unit "web", which sleeps after a minute, and returns its run.
func (s *service) startTask() *agent.Task[*app] {
	spec := serving(time.Minute)
	spec.Needs.Policy.Restart = agent.Always
	s.start("web", spec)
	return s.latestTask.Load()
}

func TestARunKeepsItsUnitAwakeUntilItsLastRelease(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		task := s.startTask()
		s.Advance(59 * time.Second)
		first, second := task.KeepAwake(), task.KeepAwake()
		s.Advance(10 * time.Minute)
		first()
		first()
		s.Advance(10*time.Minute + 20*time.Second)
		require.True(t, s.status("web").Available(), "a repeated release does not end another call's work")
		second()
		s.Advance(59 * time.Second)
		require.True(t, s.status("web").Available(), "the time counts from the release")
		s.Advance(3 * time.Second)
		require.True(t, s.status("web").Asleep())

		task.KeepAwake()
		require.Contains(t, s.front(gateway.Config{}).get("web"), "200 web")
		s.Advance(70 * time.Second)
		require.True(t, s.status("web").Asleep(), "a run that has ended keeps nothing awake")
	})
}

func TestKeepAwakeEndsWithItsRun(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		old := s.startTask()
		releaseOld := old.KeepAwake()
		old.KeepAwake() // is never released
		old.Restart("a test")
		s.Advance(10 * time.Second)
		require.NotSame(t, old, s.latestTask.Load())
		release := s.latestTask.Load().KeepAwake()
		releaseOld()
		old.KeepAwake()
		s.Advance(10 * time.Minute)
		require.True(t, s.status("web").Available())
		release()
		s.Advance(62 * time.Second)
		require.True(t, s.status("web").Asleep())
	})
}

func TestKeepAwakeDelaysNoStop(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		defer s.startTask().KeepAwake()()
		s.edit("web", func(n *agent.Needs) { n.Suspended = true })
		require.Len(t, s.causes, 1)
		require.NotErrorIs(t, s.causes[0], agent.ErrAsleep)
		require.Equal(t, agent.Waiting, s.status("web").Phase)
	})
}
