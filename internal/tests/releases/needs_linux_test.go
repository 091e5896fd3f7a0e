package releases_test

import (
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// waitsForMembers reports whether a member is old, and then checks that no task with some needs runs. A new member rejects one, and holds
// back what the old one has accepted, if it leads.
func (c *mixedCluster) waitsForMembers(needs agent.Needs) bool {
	old := c.member(oldBuild)
	if old == nil {
		return false
	}
	c.requireRejected(needs)
	if c.newMemberLeads() {
		task := &api.Task{Spec: c.spec("", needs)}
		task.Namespace, task.Name = c.namespace, "held"
		eventually(c.t, func(t *assert.CollectT) {
			_, err := client.For(old.client, api.Tasks).Create(c.t.Context(), task)
			require.True(t, err == nil || apierrors.IsAlreadyExists(err), "%v", err)
		})
		c.awaitWaiting("held", earlierMember)
	}
	return true
}

// requireAvoidsOldAgent checks that a task with some needs waits if it asks for the old agent.
func (c *mixedCluster) requireAvoidsOldAgent(needs agent.Needs, lack string) {
	needs.Agent = string(oldBuild)
	c.createTask("on-old", "", needs)
	c.awaitWaiting("on-old", lack)
}

func peersAreNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Gang: "first", GangSize: 1, Peers: true}
	if c.waitsForMembers(needs) {
		return
	}
	c.requireAvoidsOldAgent(needs, "shows a unit no peers")
	needs.Gang = "second"
	c.createTask("runs", "", needs)
	running := c.awaitTask("runs", agent.Running, newBuild)
	require.Zero(c.t, agent.Index(running))
	require.NotEmpty(c.t, running.Status.Keelson.Group)
	c.requireTaskSurvivesRewrite(running)
}

// spreadingIsNeverIgnored also uses the old agent, which needs to know nothing of that.
func spreadingIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Gang: "gang", GangSize: 1, Spread: []agent.Spread{{Max: 1}}}
	if c.waitsForMembers(needs) {
		return
	}
	c.createSet("db", agent.SetSpec[api.TaskSpec]{Ordered: true, Replicas: new(int32(3))}, agent.Needs{Spread: needs.Spread})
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

// wholeGangsAreNeverIgnored has the old agent stop its member for the other one, of which it knows nothing.
func wholeGangsAreNeverIgnored(c *mixedCluster) {
	if c.waitsForMembers(agent.Needs{Gang: "gang", GangSize: 1, WholeGang: true}) {
		return
	}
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
