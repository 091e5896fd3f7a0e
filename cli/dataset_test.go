package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/cli"
)

// setSite has the agent a, and tasks with sets and lasting data. A task with the label "canceled" ends.
type setSite struct {
	user
	app    cli.App
	dir    string
	admits atomic.Bool // the API sees no data in a template, as an earlier release would accept it
}

func newSetSite(t *testing.T) *setSite {
	s := &setSite{app: withPools(), dir: t.TempDir()}
	s.app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Sets: pools.Kind(), Needs: func(t *task) agent.Needs {
		isHidden := s.admits.Load() && strings.HasSuffix(t.Name, "-xxxxx")
		return agent.Needs{Data: agent.Data{Keep: !isHidden}, Canceled: t.Labels["canceled"] != ""}
	}}
	server := start(t, s.app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	s.user = user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	run(t, "agent --name a --data-dir "+s.dir+" "+s.do("token create agent"))
	return s
}

func (s *setSite) command(line string) *process {
	return start(s.t, s.app, "", strings.Fields(line+" --kubeconfig "+s.kubeconfig)...)
}

func (s *setSite) applySet(spec string) *process {
	const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: db}, spec: {%s, template: {spec: {cpus: 1}}}}`
	return s.pipe(fmt.Sprintf(manifest, spec), "apply")
}

// awaitOwned returns the paths of a file in the directories that units own, once a number of those exist.
func (s *setSite) awaitOwned(n int, file string) (paths []string) {
	owned := regexp.MustCompile(`(\S+) +a +tasks \S+ +Owned`)
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		paths = nil
		for _, row := range owned.FindAllStringSubmatch(s.command("data list").succeeds(s.t), -1) {
			require.DirExists(t, filepath.Join(s.dir, "data", row[1], "files"))
			paths = append(paths, filepath.Join(s.dir, "data", row[1], "files", file))
		}
		require.Len(t, paths, n)
	}, patience, patience/600)
	return paths
}

func (s *setSite) awaitStatus(text string) {
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		require.Contains(t, s.command("status").wait().stdout.String(), text)
	}, patience, patience/600)
}

func TestOneCommandDecidesAboutTheDataOfASet(t *testing.T) {
	t.Parallel()
	const ordered = "ordered: true, replicas: 2"
	for name, c := range map[string]struct {
		before, after string
		units         int
	}{
		"ordered":  {before: ordered, after: ordered, units: 2},
		"perAgent": {before: "perAgent: true", after: "perAgent: true", units: 1},
		"stored":   {before: "replicas: 2", after: ordered, units: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSetSite(t)
			if name == "stored" {
				s.applySet(c.before).fails(t, 1, "set spec.ordered")
				s.admits.Store(true)
			}
			s.applySet(c.before).succeeds(t)
			for i, path := range s.awaitOwned(c.units, "rows") {
				require.NoError(t, os.WriteFile(path, fmt.Append(nil, i), 0o600))
			}
			if name == "stored" {
				s.awaitStatus(`delete the set, create it again with spec.ordered, and run "data adopt pool/db -n default"`)
				s.command("data adopt pool/db --yes").fails(t, 1, "neither ordered nor perAgent")
			} else {
				s.command("data give-up pool/db --yes").fails(t, 1, "no earlier owner has left data")
			}
			createAgain := func() {
				deletion := s.command("delete pool db")
				deletion.succeeds(t)
				require.Contains(t, deletion.stderr.String(), "the set's lasting data stays")
				s.applySet(c.after).succeeds(t)
			}

			createAgain()
			s.command("data adopt pool/db --to other").fails(t, 2, "name only the set")
			require.Equal(t, c.units, strings.Count(s.command("data adopt pool/db -n default --yes").succeeds(t), "gave "))
			var found, want []string
			for i, path := range s.awaitOwned(c.units, "rows") {
				found, want = append(found, readFile(t, path)), append(want, fmt.Sprint(i))
			}
			if name == "stored" { // replicas have no order
				require.ElementsMatch(t, want, found)
			} else {
				require.Equal(t, want, found)
			}

			createAgain()
			s.awaitStatus(`for the whole set, run "data adopt pool/db -n default" or "data give-up pool/db -n default"`)
			s.command("data give-up pool/db").fails(t, 1, "not confirmed")
			s.command("data give-up pool/db --yes").succeeds(t)
			for _, path := range s.awaitOwned(c.units, "rows") {
				require.NoFileExists(t, path)
			}
			kept, err := filepath.Glob(filepath.Join(s.dir, "data", "*", "files", "rows"))
			require.NoError(t, err)
			require.Len(t, kept, c.units)
		})
	}
}

func TestDrainFailsWhileAnEndedUnitHasData(t *testing.T) {
	t.Parallel()
	s := newSetSite(t)
	s.apply("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: db, namespace: default}, spec: {cpus: 1}}")
	s.until("get task db -o yaml", "created: true")
	s.patch(tasks.Kind(), "db", `{"metadata":{"labels":{"canceled":"true"}}}`)
	s.until("get task db", "Canceled")

	s.command("drain a").fails(t, 1, `a still has the lasting data of tasks default/db (Owned): run "drain a --move-data`)
	require.Equal(t, "box/a is drained\n", s.command("drain a --leave-data").succeeds(t))

	operator := s.newUser("operator") // who may not list directories
	grant(s.user, "operator", "{apiGroups: [farm.example.com], resources: [boxes, tasks], verbs: [get, list, patch]}")
	operator.until("get tasks", "db")
	operator.run("drain a").fails(t, 1, "a still has the lasting data of task default/db")

	s.do("delete task db")
	require.Equal(t, "box/a is drained\n", s.command("drain a").succeeds(t))
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}
