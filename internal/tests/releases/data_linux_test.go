package releases_test

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func dataIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Data: agent.Data{Keep: true}}
	for _, running := range c.runOnEachAgent(needs) {
		c.requireTaskSurvivesRewrite(c.awaitData(running.Name, build(running.Status.StartedBy)))
	}
}

// dataOutlastsARollback runs the old build on the DataDir of the new agent. It must start no unit without its data, and remove none that
// is still owned.
func dataOutlastsARollback(c *mixedCluster) {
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
		files[name] = machine.dataFile(before[name], name)
		require.NoError(c.t, os.WriteFile(files[name], nil, 0o600))
	}

	machine.stop(c.t)
	machine.start(c.t, oldBuild)
	c.createTask("plain", api.Succeed, agent.Needs{Agent: string(newBuild)})
	c.awaitTask("plain", agent.Succeeded, oldBuild)
	c.deleteTask("deleted")
	for _, name := range kept {
		require.Equal(c.t, before[name].Status.Data(), c.awaitData(name, oldBuild).Status.Data())
	}
	machine.stop(c.t)

	machine.start(c.t, newBuild)
	eventually(c.t, func(t *assert.CollectT) { require.NoFileExists(t, files["deleted"]) })
	for _, name := range kept {
		require.Equal(c.t, before[name].Status.Data(), c.awaitData(name, newBuild).Status.Data())
		require.FileExists(c.t, files[name])
	}
}

// dataFile returns the path of a file in the lasting data of a task.
func (d *daemon) dataFile(task *api.Task, name string) string {
	data := task.Status.Data()
	dir := agentapi.DataDirectory{Owner: agentapi.DataOwnerOf(api.Tasks.Kind().String(), task, data.Set), Generation: data.Generation}
	return filepath.Join(d.dataDir(), "data", dir.Name(), "files", name)
}

// perAgentDataLasts takes a directory that an old leader and an old agent have created through an upgrade, a rollout and a rollback.
func perAgentDataLasts(c *mixedCluster) {
	if c.member(oldBuild) != nil { // the case chooses the builds itself
		return
	}
	machine, leader, version := c.agents[oldBuild], c.members[0], 1
	switchTo := func(b build) {
		c.restartMember(leader, b)
		c.lead(leader)
		machine.stop(c.t)
		machine.start(c.t, b)
	}
	file := func() string {
		var name string
		eventually(c.t, func(t *assert.CollectT) {
			page, err := client.For(c.client(), api.Tasks).List(c.t.Context(), client.InNamespace(c.namespace))
			require.NoError(t, err)
			require.Len(t, page.Items, 1)
			require.Equal(t, fmt.Sprint("v", version), page.Items[0].Spec.Version)
			name = page.Items[0].Name
		})
		return machine.dataFile(c.awaitData(name, machine.build), "position")
	}
	roll := func() {
		version++
		c.run(oldBuild, leader, "rewrite", "taskset", "logs", "--namespace", c.namespace, "--version", fmt.Sprint("v", version))
	}
	switchTo(oldBuild)
	needs := agent.Needs{Agent: string(oldBuild), Data: agent.Data{Keep: true}}
	c.createSet("logs", agent.SetSpec[api.TaskSpec]{PerAgent: true, MinReadySeconds: 1}, needs)
	require.NoError(c.t, os.WriteFile(file(), nil, 0o600))

	switchTo(newBuild)
	require.FileExists(c.t, file())
	roll()
	require.FileExists(c.t, file())

	switchTo(oldBuild)
	require.FileExists(c.t, file())
	roll()
	require.FileExists(c.t, file())
	c.restartMember(leader, newBuild)
}

// awaitData returns a task once a build runs it, and its status shows its directory.
func (c *mixedCluster) awaitData(name string, startedBy build) *api.Task {
	await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
		data := task.Status.Data()
		require.True(t, data != nil && data.Created && data.Unavailable == "", "%+v", data)
	})
	return c.awaitTask(name, agent.Running, startedBy)
}

func dataIsExported(c *mixedCluster) {
	for b := range c.agents {
		name, file := string(b), filepath.Join(c.t.TempDir(), "data.tar")
		c.createTask(name, "", agent.Needs{Agent: name, Data: agent.Data{Keep: true}})
		c.awaitData(name, b)
		c.run(newBuild, c.members[0], "data", "export", "task/"+name, file, "--stop", "--namespace", c.namespace)
		require.FileExists(c.t, file)
	}
}
