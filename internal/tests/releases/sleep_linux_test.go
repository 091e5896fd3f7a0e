package releases_test

import (
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func sleepIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http"}}, SleepAfter: time.Hour}
	for _, running := range c.runOnEachAgent(needs) {
		require.Equal(c.t, time.Hour, running.Status.Keelson.SleepAfter.Duration)
		c.requireTaskSurvivesRewrite(running)
	}

	needs.SleepAfter = time.Second
	for b := range c.agents {
		needs.Agent = string(b)
		name := "sleeps-" + needs.Agent
		c.createTask(name, "", needs)
		asleep := await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) { require.True(t, task.Status.Asleep()) })
		c.requireTaskSurvivesRewrite(asleep)
	}
}

func drainPeriodIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http"}}, DrainPeriod: time.Minute}
	for _, running := range c.runOnEachAgent(needs) {
		require.Equal(c.t, time.Minute, running.Status.Keelson.DrainPeriod.Duration)
		c.requireTaskSurvivesRewrite(running)
	}
}

// minAwakeIsNeverIgnored has the old agent keep a unit awake.
func minAwakeIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Agent: string(oldBuild), Ports: []agent.Port{{Name: "http"}}, SleepAfter: time.Second}
	c.createServers("warm", 1, needs)

	// A unit that already runs when its set chooses it may have begun to fall asleep. One that the set wakes has not.
	c.awaitServers("warm", agent.UnitStatus.Asleep)
	c.changeServers("warm", func(s *agent.SetSpec[api.TaskSpec]) { s.MinAwake = 1 })
	kept := c.awaitServers("warm", func(s agent.UnitStatus) bool { return s.Available() && s.Keelson.SleepAfter.Duration > time.Hour })
	c.createTask("sleeps", api.Serve, needs)
	await(c, api.Tasks, "sleeps", func(t require.TestingT, task *api.Task) { require.True(t, task.Status.Asleep()) })
	require.Equal(c.t, kept[0].Status.Fence, c.awaitServers("warm", agent.UnitStatus.Available)[0].Status.Fence)
}

// gatewaysWakeUnitsThatNeverStarted uses the old agent.
func gatewaysWakeUnitsThatNeverStarted(c *mixedCluster) {
	name := "sleeps-" + string(oldBuild)
	c.createServers(name, 2, agent.Needs{Agent: string(oldBuild), SleepAfter: time.Second})
	c.eachRoute(func(caller build, through *member) {
		for _, task := range c.awaitServers(name, agent.UnitStatus.Asleep) {
			if task.Status.Starts > 0 {
				eventually(c.t, func(t *assert.CollectT) {
					err := client.For(c.client(), api.Tasks).Delete(c.t.Context(), c.namespace, task.Name)
					require.NoError(t, client.IgnoreNotFound(err))
				})
			}
		}
		c.requireServedBy(caller, through, c.awaitServers(name, agent.UnitStatus.Asleep)[:1])
	})
}

// addedReplicasRun uses the old agent.
func addedReplicasRun(c *mixedCluster) {
	needs := agent.Needs{Agent: string(oldBuild), SleepAfter: time.Hour}
	c.createServers("busy", 1, needs)
	defer c.sendRequests("busy")()
	c.awaitReport("busy")

	c.changeServers("busy", func(s *agent.SetSpec[api.TaskSpec]) { s.Replicas = new(int32(3)) })
	c.awaitServers("busy", agent.UnitStatus.Available)
}
