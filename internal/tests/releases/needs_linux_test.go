package releases_test

import (
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// runOnEachAgent creates a task with some needs for each agent, named after it, and returns them once they run.
func (c *mixedCluster) runOnEachAgent(needs agent.Needs) (running []*api.Task) {
	for b := range c.agents {
		needs.Agent = string(b)
		if needs.GangSize > 0 {
			needs.Gang = string(b)
		}
		c.createTask(string(b), "", needs)
	}
	for b := range c.agents {
		running = append(running, c.awaitTask(string(b), agent.Running, b))
	}
	return running
}

func peersAreNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Gang: "gang", GangSize: 1, Peers: true}
	for _, running := range c.runOnEachAgent(needs) {
		require.Zero(c.t, agent.Index(running))
		require.NotEmpty(c.t, running.Status.Keelson.Group)
		c.requireTaskSurvivesRewrite(running)
	}
}

func tokensAreNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Tokens: []string{"files"}}
	for _, running := range c.runOnEachAgent(needs) { // it starts only once it has them
		require.Equal(c.t, needs.Tokens, running.Status.Keelson.Tokens)
		c.requireTaskSurvivesRewrite(running)
	}
}

func spreadingIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Spread: []agent.Spread{{Max: 1}}}
	c.createSet("db", agent.SetSpec[api.TaskSpec]{Ordered: true, Replicas: new(int32(3))}, needs)
	var agents []string
	for _, name := range []string{"db-0", "db-1"} {
		task := await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) { require.True(t, task.Status.Available()) })
		agents = append(agents, task.Status.Agent)
	}
	require.ElementsMatch(c.t, []string{string(oldBuild), string(newBuild)}, agents)
	eventually(c.t, func(t *assert.CollectT) {
		out, err := c.try(newBuild, c.members[0], "", "explain", "task/db-2", "--namespace", c.namespace)
		require.NoError(t, err)
		require.Contains(t, out, "2 machine(s) already had 1 of the unit's set or gang")
	})
}

// wholeGangsAreNeverIgnored has the old agent stop its member for the other one.
func wholeGangsAreNeverIgnored(c *mixedCluster) {
	for b := range c.agents {
		c.createTask(string(b), "", agent.Needs{Gang: "gang", GangSize: 2, WholeGang: true, Agent: string(b)})
	}
	c.awaitTask("old", agent.Running, oldBuild)
	fence := c.awaitTask("new", agent.Running, newBuild).Status.Fence
	eventually(c.t, func(t *assert.CollectT) {
		_, err := client.For(c.client(), api.Tasks).MutateStatus(c.t.Context(), c.namespace, "new", func(task *api.Task) error {
			if task.Status.Fence == fence && task.Status.Phase == agent.Running {
				task.Status.Phase = agent.Stopping
			}
			return nil
		})
		require.NoError(t, err)
	})
	await(c, api.Tasks, "old", func(t require.TestingT, task *api.Task) { require.EqualValues(t, 2, task.Status.Starts) })
	restarted := c.awaitTask("old", agent.Running, oldBuild)
	require.EqualValues(c.t, 1, restarted.Status.Keelson.GangStarts)
	c.requireTaskSurvivesRewrite(restarted)

	c.deleteTask("new")
	require.Equal(c.t, "GangFailed", c.awaitTask("old", agent.Failed, oldBuild).Status.Reason)
}

func (c *mixedCluster) deleteTask(name string) {
	eventually(c.t, func(t *assert.CollectT) {
		require.NoError(t, client.IgnoreNotFound(client.For(c.client(), api.Tasks).Delete(c.t.Context(), c.namespace, name)))
	})
}
