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
	// A leader of release 81e41234 does not publish the features of agents, so the command takes every agent for an old one.
	if c.release != "81e41234" || !c.memberLacksFeature() {
		c.run(newBuild, through, "restart", "task/new", "--namespace", c.namespace)
		require.Greater(c.t, c.awaitTask("new", agent.Running, newBuild).Status.Starts, int32(1))
	}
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

// setsRestartInPlace shows that each unit restarts once, whichever builds send, admit and decide the proposal.
func setsRestartInPlace(c *mixedCluster) {
	if c.release == "81e41234" { // that release has no data
		return
	}
	needs := agent.Needs{Agent: string(newBuild), Data: agent.Data{Keep: true}}
	c.createSet("kept", agent.SetSpec[api.TaskSpec]{Replicas: new(int32(2))}, needs)
	before := c.awaitServers("kept", agent.UnitStatus.Available)
	starts := int32(1)
	c.eachRoute(func(caller build, through *member) {
		if caller == oldBuild && c.release == "2ca0ad0b" { // that release lacks the command
			return
		}
		c.run(caller, through, "restart", "taskset/kept", "--namespace", c.namespace)
		starts++
		after := c.awaitServers("kept", func(s agent.UnitStatus) bool { return s.Available() && s.Starts == starts })
		for i := range after {
			require.Equal(c.t, before[i].UID, after[i].UID)
		}
	})
}
