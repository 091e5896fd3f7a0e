package releases_test

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

const keepsNoData = "keeps no lasting data"

func dataIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Data: agent.Data{Keep: true}}
	if c.waitsForMembers(needs) {
		return
	}
	for _, running := range c.runOnEachAgent(needs, keepsNoData) {
		c.requireTaskSurvivesRewrite(c.awaitData(running.Name, build(running.Status.StartedBy)))
	}
}

// dataOutlastsARollback runs the old build on the DataDir of the new agent. It must start no unit without its data, and remove none that
// is still owned.
func dataOutlastsARollback(c *mixedCluster) {
	if c.memberLacksFeature() {
		return
	}
	moves := agent.Needs{Agent: string(newBuild), Data: agent.Data{Keep: true}}
	stays := agent.Needs{Agent: moves.Agent, Data: moves.Data, Policy: agent.Policy{OnLost: agent.Stay}}
	c.createTask("stays", "", stays)
	c.createTask("moves", "", moves)
	c.createTask("deleted", "", moves)
	c.createSet("db", agent.SetSpec[api.TaskSpec]{Ordered: true}, stays)
	machine, kept := c.agents[newBuild], []string{"stays", "moves", "db-0"}
	before, files := map[string]*api.Task{}, map[string]string{}
	for _, name := range append(kept, "deleted") {
		before[name] = c.awaitData(name, newBuild)
		data := before[name].Status.Data()
		owner := agentapi.DataOwnerOf(api.Tasks.Kind().String(), before[name], data.Set)
		dir := agentapi.DataDirectory{Owner: owner, Generation: data.Generation}
		files[name] = filepath.Join(machine.dataDir(), "data", dir.Name(), "files", name)
		require.NoError(c.t, os.WriteFile(files[name], nil, 0o600))
	}

	machine.stop(c.t)
	machine.start(c.t, oldBuild)
	c.createTask("plain", api.Succeed, agent.Needs{Agent: string(newBuild)})
	c.awaitTask("plain", agent.Succeeded, oldBuild)
	c.deleteTask("deleted")
	for _, name := range kept {
		if !c.oldLacksFeature() {
			require.Equal(c.t, before[name].Status.Data(), c.awaitData(name, oldBuild).Status.Data())
			continue
		}
		c.awaitWaiting(name, keepsNoData)
		s := c.awaitTask(name, agent.Waiting, newBuild).Status
		require.Equal(c.t, before[name].Status.Starts, s.Starts, "the old build has started %s", name)
	}
	machine.stop(c.t)
	if c.oldLacksFeature() {
		require.FileExists(c.t, files["deleted"])
	}

	machine.start(c.t, newBuild)
	eventually(c.t, func(t *assert.CollectT) { require.NoFileExists(t, files["deleted"]) })
	for _, name := range kept {
		require.Equal(c.t, before[name].Status.Data(), c.awaitData(name, newBuild).Status.Data())
		require.FileExists(c.t, files[name])
	}
}

// awaitData returns a task once a build runs it, and its status shows its directory.
func (c *mixedCluster) awaitData(name string, startedBy build) *api.Task {
	await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
		data := task.Status.Data()
		require.True(t, data != nil && data.Created && data.Unavailable == "", "%+v", data)
	})
	return c.awaitTask(name, agent.Running, startedBy)
}
