package releases_test

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func timeoutsAreNeverIgnored(c *mixedCluster) {
	timed := agent.Needs{Timeout: time.Hour}
	c.createTask("starves", "", agent.Needs{WaitTimeout: time.Second, Agent: "absent"})
	reasons := map[string]string{"starves": "WaitTimedOut"}
	for b := range c.agents {
		name := "expires-" + string(b)
		c.createTask(name, "", agent.Needs{Timeout: 2 * time.Second, Agent: string(b)})
		reasons[name] = "TimedOut"
	}
	for _, running := range c.runOnEachAgent(timed) {
		require.Equal(c.t, time.Hour, running.Status.Keelson.Timeout.Duration)
		c.requireTaskSurvivesRewrite(running)
	}
	for name, reason := range reasons {
		await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
			require.Equal(t, agent.Failed, task.Status.Phase)
			require.Equal(t, reason, task.Status.Reason)
		})
	}
}

// retriesAreNeverIgnored has the old agent fail a task.
func retriesAreNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Agent: string(oldBuild), Retry: agent.Retry{Limit: 2, Backoff: time.Millisecond}}
	c.createTask("task", api.Fail, needs)
	failed := c.awaitTask("task", agent.Failed, oldBuild)
	require.EqualValues(c.t, 3, failed.Status.Starts)
	require.EqualValues(c.t, 2, failed.Status.Keelson.Retries)
	c.requireTaskSurvivesRewrite(failed)
}

func devicesAreNeverIgnored(c *mixedCluster) {
	gpu := agent.Resources{"gpu": 1}
	for _, running := range c.runOnEachAgent(agent.Needs{Resources: gpu}) {
		require.Equal(c.t, []string{"GPU-0"}, running.Status.Devices("gpu"))
		c.requireTaskSurvivesRewrite(running)
	}
}

func (c *mixedCluster) awaitWaiting(name, why string) {
	c.t.Helper()
	await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
		require.Equal(t, agent.Waiting, task.Status.Phase)
		require.Contains(t, task.Status.Message, why)
	})
}
