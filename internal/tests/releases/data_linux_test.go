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
	c.requireAvoidsOldAgent(needs, keepsNoData)
	c.createTask("runs", "", needs)
	c.requireTaskSurvivesRewrite(c.awaitData("runs"))
}

// dataOutlastsARollback runs the old build on the DataDir of the new agent. It must start no unit without its data, and remove none.
func dataOutlastsARollback(c *mixedCluster) {
	if c.member(oldBuild) != nil {
		return
	}
	moves := agent.Needs{Data: agent.Data{Keep: true}}
	stays := agent.Needs{Data: moves.Data, Policy: agent.Policy{OnLost: agent.Stay}}
	c.createTask("stays", "", stays)
	c.createTask("moves", "", moves)
	c.createTask("deleted", "", moves)
	c.createSet("db", agent.SetSpec[api.TaskSpec]{Ordered: true}, stays)
	machine, kept := c.agents[newBuild], []string{"stays", "moves", "db-0"}
	before, files := map[string]*api.Task{}, map[string]string{}
	for _, name := range append(kept, "deleted") {
		before[name] = c.awaitData(name)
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
		c.awaitWaiting(name, keepsNoData)
		s := c.awaitTask(name, agent.Waiting, newBuild).Status
		require.Equal(c.t, before[name].Status.Starts, s.Starts, "the old build has started %s", name)
	}
	machine.stop(c.t)
	for _, file := range files {
		require.FileExists(c.t, file)
	}

	machine.start(c.t, newBuild)
	eventually(c.t, func(t *assert.CollectT) { require.NoFileExists(t, files["deleted"]) })
	for _, name := range kept {
		require.Equal(c.t, before[name].Status.Data(), c.awaitData(name).Status.Data())
		require.FileExists(c.t, files[name])
	}
}

// awaitData returns a task once it runs on the new agent, and its status shows its directory.
func (c *mixedCluster) awaitData(name string) *api.Task {
	await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
		data := task.Status.Data()
		require.True(t, data != nil && data.Created && data.Unavailable == "", "%+v", data)
	})
	return c.awaitTask(name, agent.Running, newBuild)
}
