package releases_test

import (
	"cmp"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func cordonsAreNeverIgnored(c *mixedCluster) {
	name := string(oldBuild)
	if c.memberLacksFeature() {
		for _, m := range c.members {
			eventually(c.t, func(t *assert.CollectT) {
				_, err := c.try(newBuild, m, "", "cordon", name)
				require.ErrorContains(t, err, "runs an earlier release")
			})
		}
		c.createTask("task", "", agent.Needs{Agent: name})
	} else {
		c.run(newBuild, c.members[0], "cordon", name)
		c.createTask("probe", api.Succeed, agent.Needs{Agent: string(newBuild)}) // meanwhile, the scheduler learns of the cordon
		c.awaitTask("probe", agent.Succeeded, newBuild)
		c.createTask("task", "", agent.Needs{Agent: name})
		c.awaitWaiting("task", "cordoned")
		c.run(newBuild, c.members[0], "uncordon", name)
	}
	c.awaitTask("task", agent.Running, oldBuild)
}

// restartsAreNeverIgnored shows that a restart depends only on the agent.
func restartsAreNeverIgnored(c *mixedCluster) {
	for b := range c.agents {
		c.createTask(string(b), "", agent.Needs{Agent: string(b)})
		c.awaitTask(string(b), agent.Running, b)
	}
	through := cmp.Or(c.member(oldBuild), c.members[0])
	c.run(newBuild, through, "restart", "task/new", "--namespace", c.namespace)
	require.Greater(c.t, c.awaitTask("new", agent.Running, newBuild).Status.Starts, int32(1))
	if c.oldLacksFeature() {
		eventually(c.t, func(t *assert.CollectT) {
			_, err := c.try(newBuild, through, "", "restart", "task/old", "--namespace", c.namespace)
			require.ErrorContains(t, err, "upgrade that agent first")
			_, err = client.For(c.client(), api.Tasks).Mutate(c.t.Context(), c.namespace, "old", func(task *api.Task) error {
				task.Annotations = map[string]string{agentapi.RestartAnnotation: agentapi.RunID(task.Status.Fence, task.Status.Starts)}
				return nil
			})
			require.ErrorContains(t, err, "upgrade that agent first")
		})
		return
	}
	c.run(oldBuild, c.member(newBuild), "restart", "task/old", "--namespace", c.namespace)
	require.Greater(c.t, c.awaitTask("old", agent.Running, oldBuild).Status.Starts, int32(1))
}
