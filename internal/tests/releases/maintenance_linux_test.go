package releases_test

import (
	"cmp"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func cordonsAreNeverIgnored(c *mixedCluster) {
	name := string(oldBuild)
	c.run(newBuild, c.members[0], "cordon", name)
	c.createTask("probe", api.Succeed, agent.Needs{Agent: string(newBuild)}) // meanwhile, the scheduler learns of the cordon
	c.awaitTask("probe", agent.Succeeded, newBuild)
	c.createTask("task", "", agent.Needs{Agent: name})
	c.awaitWaiting("task", "cordoned")
	c.run(newBuild, c.members[0], "uncordon", name)
	c.awaitTask("task", agent.Running, oldBuild)
}

func restartsAreNeverIgnored(c *mixedCluster) {
	for b := range c.agents {
		c.createTask(string(b), "", agent.Needs{Agent: string(b)})
		c.awaitTask(string(b), agent.Running, b)
	}
	through := cmp.Or(c.member(oldBuild), c.members[0])
	c.run(newBuild, through, "restart", "task/new", "--namespace", c.namespace)
	require.Greater(c.t, c.awaitTask("new", agent.Running, newBuild).Status.Starts, int32(1))
	c.run(oldBuild, c.member(newBuild), "restart", "task/old", "--namespace", c.namespace)
	require.Greater(c.t, c.awaitTask("old", agent.Running, oldBuild).Status.Starts, int32(1))
}

// setsRestartInPlace shows that each unit restarts once, whichever builds send, admit and decide the proposal.
func setsRestartInPlace(c *mixedCluster) {
	needs := agent.Needs{Agent: string(newBuild), Data: agent.Data{Keep: true}}
	set := &api.TaskSet{Spec: agent.SetSpec[api.TaskSpec]{Replicas: new(int32(2))}}
	set.Namespace, set.Name, set.Spec.Template.Spec = c.namespace, "kept", c.spec("", needs)
	set.Annotations = map[string]string{"agent.keelson.dev/disposable-data": "true"}
	create(c, api.TaskSets, set)
	before := c.awaitServers("kept", agent.UnitStatus.Available)
	starts := int32(1)
	c.eachRoute(func(caller build, through *member) {
		c.run(caller, through, "restart", "taskset/kept", "--namespace", c.namespace)
		starts++
		after := c.awaitServers("kept", func(s agent.UnitStatus) bool { return s.Available() && s.Starts == starts })
		for i := range after {
			require.Equal(c.t, before[i].UID, after[i].UID)
		}
	})
}
