package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestDataHoldsUpADrainUntilItIsGivenUp(t *testing.T) {
	t.Parallel()
	app := withSuspendableData()
	app.Config.Agents[0].Timeout = 8 * time.Second // an order arrives with the next heartbeat
	server := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	dir := t.TempDir()
	run(t, "agent --name a --data-dir "+dir+" "+admin.do("token create agent"))
	const manifest = "{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: db, namespace: default}, spec: {cpus: %d}}"
	admin.apply(fmt.Sprintf(manifest, 1))
	admin.until("logs db", "three\n")
	id := regexp.MustCompile(`(\S+) +a +tasks default/db +Owned`).FindStringSubmatch(admin.do("data list"))[1]
	admin.run("data remove %s --yes", id).fails(t, 1, "belongs to tasks default/db")
	admin.run("data remove ../x --yes").fails(t, 1, "no directory has the ID")
	admin.do("data continue db")
	require.Contains(t, admin.do("get task db -o yaml"), agentapi.ContinuedAnnotation)

	admin.apply(fmt.Sprintf(manifest, 0))
	admin.until("get task db", "Waiting")
	drain := admin.run("drain a")
	drain.await(t, `waiting for task default/db \((its data is on a)\)`)
	admin.run("drain a --force --yes").fails(t, 1, `can run nowhere else: task default/db (its data is on a); pass --move-data`+
		` to take them to other machines; if you run "data give-up" for them or delete them instead, they lose their lasting data on a`)
	admin.until("status", "Problem: units that wait for their data: tasks default/db (its data is on Box a, which is being drained)")
	admin.until("explain db", "It waits: the unit was suspended; its data is on Box a, which is being drained; "+agentapi.MoveAdvice)
	admin.until("status", agentapi.MoveAdvice)
	require.Contains(t, drain.stderr.String(), "pass --move-data")
	require.Contains(t, admin.do("data list"), "Owned (MachineDrained)")
	start(t, farm(), "n\n", strings.Fields("data give-up db --kubeconfig "+admin.kubeconfig)...).fails(t, 1, "not confirmed")
	admin.do("data give-up task/db --yes")
	require.Equal(t, "box/a is drained\n", drain.succeeds(t))
	admin.run("data give-up db --yes").fails(t, 1, "has no lasting data")

	admin.until("status", "data that nothing owns: tasks default/db on a")
	require.DirExists(t, filepath.Join(dir, "data", id, "files"))
	admin.do("data remove %s --yes", id)
	require.Eventually(t, func() bool { return !strings.Contains(admin.do("data list"), id) }, patience, patience/600)
	require.NoDirExists(t, filepath.Join(dir, "data", id))
}

// withSuspendableData returns the application with tasks that have lasting data, and are suspended while they ask for no CPU.
func withSuspendableData() cli.App {
	app := farm()
	app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Needs: func(t *task) agent.Needs {
		return agent.Needs{Data: agent.Data{Keep: true}, Suspended: t.Spec.CPUs == 0}
	}}
	return app
}

func tasksWithData() agent.Units[*task] {
	return agent.Units[*task]{Kind: tasks, Sets: pools.Kind(), Needs: func(*task) agent.Needs {
		return agent.Needs{Data: agent.Data{Keep: true}}
	}}
}

// startPoolsWithData starts a server whose tasks have sets and lasting data, and returns its administrator.
func startPoolsWithData(t *testing.T) user {
	app := withPools()
	app.Config.Agents[0].Runs[0] = tasksWithData()
	server := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	return user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
}

func TestDrainNamesTheDataThatHasNoUnit(t *testing.T) {
	t.Parallel()
	admin := startPoolsWithData(t)
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: db},
  spec: {ordered: true, replicas: %d, template: {spec: {cpus: 1}}}}`
	admin.pipe(fmt.Sprintf(manifest, 1), "apply").succeeds(t)
	admin.until("logs db-0", "three\n")
	admin.run("data remove %s --yes", strings.Fields(admin.do("data list"))[5]).fails(t, 1, "scale down or delete its set")

	admin.patch(tasks.Kind(), "db-0", `{"metadata":{"finalizers":["example.com/hold"]}}`) // this delays the member's next unit
	admin.do("delete task db-0 --wait=false")
	admin.until("get task db-0", "Canceled")
	drain := start(t, withPools(), "", "drain", "a", "--kubeconfig", admin.kubeconfig)
	drain.await(t, `waiting for tasks default/db-0 \((its data is on a)\)`)

	admin.pipe(fmt.Sprintf(manifest, 0), "apply").succeeds(t)
	admin.patch(tasks.Kind(), "db-0", `{"metadata":{"finalizers":null}}`)
	drain.fails(t, 1, "a still has the lasting data of tasks default/db-0 (Retained)")

	knowingSets := func(line string) string {
		return start(t, withPools(), "", strings.Fields(line+" --kubeconfig "+admin.kubeconfig)...).succeeds(t)
	}
	require.NotContains(t, knowingSets("status"), "nothing owns")
	id := regexp.MustCompile(`(\S+) +a +tasks default/db-0 +Retained`).FindStringSubmatch(knowingSets("data list"))[1]
	admin.do("delete pool db")
	require.Eventually(t, func() bool {
		return strings.Contains(knowingSets("status"), "data that nothing owns: tasks default/db-0 on a ("+id+")")
	}, patience, patience/600)
}

func TestDrainNamesAllUnitsAndRemovalSparesAMachineThatIsGone(t *testing.T) {
	t.Parallel()
	app := withSuspendableData()
	server := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	machine := run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	const manifest = "{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: %s, namespace: default}, spec: {cpus: %d}}"
	for _, name := range []string{"db", "web"} {
		admin.apply(fmt.Sprintf(manifest, name, 1))
		admin.until("logs "+name, "three\n")
	}
	admin.apply(fmt.Sprintf(manifest, "web", 0))
	admin.until("get task web", "Waiting")
	drain := admin.run("drain a")
	drain.await(t, `waiting for task default/db .*(task default/web) \(its data is on a\)`)
	drain.stop()

	admin.do("data give-up web --yes")
	admin.until("data list", "GivenUp")
	id := regexp.MustCompile(`(\S+) +a +tasks default/web`).FindStringSubmatch(admin.do("data list"))[1]
	machine.stop()
	admin.do("delete box a")
	admin.awaitAgentLease("a", false)
	require.Equal(t, "took "+id+" off the list; its files stay on the machine that was a\n", admin.do("data remove %s --yes", id))
}

// awaitAgentLease waits until an agent's Lease exists, or until it is gone.
func (u user) awaitAgentLease(name string, exists bool) {
	u.t.Helper()
	leases, lease := client.For(u.client(), kind.Lease), agentapi.ID{Resource: boxes.Kind().String(), Name: name}.Lease()
	require.Eventually(u.t, func() bool {
		_, err := leases.Get(u.t.Context(), agentapi.LeaseNamespace, lease)
		if exists {
			return err == nil
		}
		return apierrors.IsNotFound(err)
	}, patience, patience/600)
}

func TestDrainKeepsTheDataOfAPerAgentUnit(t *testing.T) {
	t.Parallel()
	admin := startPoolsWithData(t)
	dir := t.TempDir()
	run(t, "agent --name a --data-dir "+dir+" "+admin.do("token create agent"))
	const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: logs},
  spec: {perAgent: true, template: {spec: {cpus: 1}}}}`
	admin.pipe(manifest, "apply").succeeds(t)
	admin.until("get tasks", "Running")
	id := strings.Fields(admin.do("data list"))[5]

	for _, line := range []string{"drain a", "drain a --force --yes"} {
		args := strings.Fields(line + " --kubeconfig " + admin.kubeconfig)
		start(t, withPools(), "", args...).fails(t, 1, "if you keep its disk, pass --leave-data")
		drain := start(t, withPools(), "", append(args, "--leave-data")...)
		require.Equal(t, "box/a is drained\n", drain.succeeds(t))
		require.Contains(t, drain.stderr.String(), "Warning: a still has the lasting data of tasks default/logs-")
		admin.do("uncordon a")
		admin.until("get tasks", "Running")
		require.Equal(t, []string{id}, regexp.MustCompile(`(?m)^\S+`).FindAllString(admin.do("data list"), -1)[1:])
		require.DirExists(t, filepath.Join(dir, "data", id, "files"))
	}
}

func TestAdoptData(t *testing.T) {
	t.Parallel()
	admin, dir := startPoolsWithData(t), t.TempDir()
	run(t, "agent --name a --data-dir "+dir+" "+admin.do("token create agent"))
	app := withPools()
	app.Config.Agents[0].Runs[0] = tasksWithData()
	command := func(line string) *process {
		return start(t, app, "", strings.Fields(line+" --kubeconfig "+admin.kubeconfig)...)
	}
	awaitID := func(owner, state string) string {
		var match []string
		require.Eventually(t, func() bool {
			match = regexp.MustCompile(`(\S+) +a +tasks default/` + owner + ` +` + state).FindStringSubmatch(command("data list").succeeds(t))
			return match != nil
		}, patience, patience/600)
		return match[1]
	}
	file := func(owner, name string) string {
		return filepath.Join(dir, "data", awaitID(owner, "Owned"), "files", name)
	}
	awaitFile := func(owner, name string) {
		path := file(owner, name)
		require.EventuallyWithT(t, func(t *assert.CollectT) { require.FileExists(t, path) }, patience, patience/600)
	}
	const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: %s}, spec: {%s, template: {spec: {cpus: 1}}}}`
	apply := func(name, spec string) { admin.pipe(fmt.Sprintf(manifest, name, spec), "apply").succeeds(t) }
	apply("db", "ordered: true, replicas: 2")
	for _, name := range []string{"db-0", "db-1"} {
		require.NoError(t, os.WriteFile(file(name, name), nil, 0o600))
	}
	adopt := "data adopt " + awaitID("db-0", "Owned") + " " + awaitID("db-1", "Owned")
	command(adopt).fails(t, 1, "belongs to tasks default/db-0")
	deletion := command("delete pool db --cascade foreground")
	deletion.succeeds(t)
	require.Contains(t, deletion.stderr.String(), "data adopt pool/db -n default")
	command(adopt).fails(t, 1, "create it or its set first")
	command(adopt+" --to other").fails(t, 2, "--to takes one ID")

	apply("db", "ordered: true, replicas: 1")
	admin.until("get task db-0 -o yaml", "DataUndecided")
	admin.do("data give-up db-0 --yes")
	awaitID("db-0", "Owned")
	command(adopt+" "+awaitID("db-0", "GivenUp")).fails(t, 1, "would get two directories")
	command(adopt + " --yes").succeeds(t) // one member runs on new data, and the other has no unit
	awaitFile("db-0", "db-0")
	apply("db", "ordered: true, replicas: 2")
	awaitFile("db-1", "db-1")

	apply("db", "ordered: true, replicas: 0")
	admin.apply("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: check, namespace: default}, spec: {cpus: 1}}")
	command("data adopt --yes --to check " + awaitID("db-1", "Retained")).succeeds(t)
	awaitFile("check", "db-1")

	const logs = `logs-\w+`
	apply("logs", "perAgent: true")
	require.NoError(t, os.WriteFile(file(logs, "position"), nil, 0o600))
	unit := func() string { return regexp.MustCompile(logs).FindString(admin.do("get tasks")) }
	first := unit()
	admin.until("get task -o yaml "+first, "created: true")
	admin.do("data give-up --yes %s", first)
	id := awaitID(logs, "GivenUp")
	admin.do("delete task %s", first)
	awaitID(logs, "Owned")
	admin.until("get task -o yaml "+unit(), "created: true")
	command("data adopt --yes " + id).succeeds(t)
	awaitFile(logs, "position")
}

func TestAdoptTheDataOfAnOrphan(t *testing.T) {
	t.Parallel()
	admin, dir := startPoolsWithData(t), t.TempDir()
	run(t, "agent --name a --data-dir "+dir+" "+admin.do("token create agent"))
	app := withPools()
	app.Config.Agents[0].Runs[0] = tasksWithData()
	command := func(line string) *process {
		return start(t, app, "", strings.Fields(line+" --kubeconfig "+admin.kubeconfig)...)
	}
	create := func(generation, state string) (unit string) {
		const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: kv},
  spec: {perAgent: true, template: {metadata: {labels: {generation: %s}}, spec: {cpus: 1}}}}`
		admin.pipe(fmt.Sprintf(manifest, generation), "apply").succeeds(t)
		admin.until("get tasks -o yaml -l generation="+generation, state)
		return regexp.MustCompile(`kv-\w+`).FindString(admin.do("get tasks -l generation=%s", generation))
	}
	deleteSet := func(cascade string) (warnings string) {
		p := command("delete pool kv --cascade " + cascade)
		p.succeeds(t)
		return p.stderr.String()
	}
	orphan := create("first", "created: true")
	admin.until("logs "+orphan, "three\n")
	id := strings.Fields(admin.do("data list"))[5]
	require.NoError(t, os.WriteFile(filepath.Join(dir, "data", id, "files", "keys"), nil, 0o600))
	const advice = `; to use a copy that you have put on another machine, name that with --agent; ` +
		`to take it from its owner: run "data give-up" for that first` // a deletion would destroy the data
	command("data adopt "+id).fails(t, 1, orphan+advice)
	command("data remove "+id).fails(t, 1, orphan+": delete its set, or")

	warnings := deleteSet("orphan")
	require.Contains(t, warnings, "units keep their lasting data")
	require.NotContains(t, warnings, "removed")
	heir := create("second", "DataUndecided")
	command("data adopt "+id).fails(t, 1, orphan+advice)
	command("data remove "+id).fails(t, 1, orphan+": delete that")

	admin.do("data give-up --yes %s", orphan)
	admin.until("data list", "GivenUp")
	output := command("data adopt --yes --to " + heir + " " + id).succeeds(t)
	_, newID, found := strings.Cut(strings.TrimSpace(output), "; its new ID is ")
	require.True(t, found, output)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.FileExists(t, filepath.Join(dir, "data", newID, "files", "keys"))
	}, patience, patience/600)
	require.Regexp(t, newID+" +a +tasks default/"+heir+" +Owned", command("data list").succeeds(t))
	require.Contains(t, deleteSet("background"), "the set's lasting data stays")
}
