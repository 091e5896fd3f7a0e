package releases_test

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var upgradeExamples = flag.Bool("examples", false, "run TestExamplesUpgrade")

// example is a program in examples that has agents.
type example struct {
	name                string
	apiVersion          string
	unitKind, agentKind string
	programs            []string // that its units need

	manifest          string                // $STARTS is a file to which a unit can append a line
	setUp             func(*exampleCluster) // follows the manifest; may be nil
	agents            int
	running, sleeping int  // units, once the cluster has settled
	gateway           bool // each member serves tenants
	private           bool // the checkout's example has private ports

	beforeRestart string // the command that precedes the restart of an agent, if any
}

const (
	sleepScript = `"echo >>$STARTS; exec sleep 86400"`
	serveScript = `"exec python3 -m http.server --bind 127.0.0.1 $PORT"`
)

var examples = []example{
	{
		name: "apps", apiVersion: "apps.example.com/v1", unitKind: "Instance", agentKind: "Machine", programs: []string{"python3"},
		agents: 2, running: 1, sleeping: 4, private: true, beforeRestart: "drain",
		manifest: `
{apiVersion: apps.example.com/v1, kind: App, metadata: {name: awake},
  spec: {script: ` + serveScript + `, maxInstances: 1, concurrency: 1, idleSeconds: 86400}}
---
{apiVersion: apps.example.com/v1, kind: App, metadata: {name: idle},
  spec: {script: ` + serveScript + `, maxInstances: 4, concurrency: 1, idleSeconds: 5}}`,
	},
	{
		name: "ci", apiVersion: "ci.example.com/v1", unitKind: "Service", agentKind: "Runner", agents: 2, running: 1, // a runner leaves
		manifest: `{apiVersion: ci.example.com/v1, kind: Service, metadata: {name: cache},
  spec: {timeout: 24h, script: ` + sleepScript + `}}`,
	},
	{
		name: "database", apiVersion: "db.example.com/v1", unitKind: "Member", agentKind: "Machine", programs: []string{"redis-server"},
		agents: 3, running: 3, beforeRestart: "cordon",
		manifest: `
{apiVersion: v1, kind: Secret, metadata: {name: shop}, stringData: {PASSWORD: secret}}
---
{apiVersion: db.example.com/v1, kind: Database, metadata: {name: shop},
  spec: {ordered: true, replicas: 3, template: {spec: {secret: shop, maxMemory: 10mb}}}}`,
	},
	{
		name: "gameservers", apiVersion: "games.example.com/v1", unitKind: "Server", agentKind: "Host",
		agents: 2, running: 2, beforeRestart: "drain",
		manifest: `{apiVersion: games.example.com/v1, kind: Fleet, metadata: {name: duel},
  spec: {replicas: 2, template: {spec: {version: v1}}}}`,
	},
	{
		name: "jobs", apiVersion: "example.com/v1", unitKind: "Job", agentKind: "Worker", agents: 2, running: 1, beforeRestart: "drain",
		manifest: `{apiVersion: example.com/v1, kind: Job, metadata: {name: long}, spec: {script: ` + sleepScript + `}}`,
	},
	{
		name: "pipelines", apiVersion: "example.com/v1", unitKind: "Job", agentKind: "Worker", agents: 2, running: 1, beforeRestart: "drain",
		manifest: `{apiVersion: example.com/v1, kind: Job, metadata: {name: long}, spec: {cpus: 1, script: ` + sleepScript + `}}`,
	},
	{
		name: "sandboxes", apiVersion: "sandboxes.example.com/v1", unitKind: "Sandbox", agentKind: "Machine", programs: []string{"python3"},
		agents: 2, running: 3, sleeping: 4, gateway: true, private: true, setUp: claimSandboxes, beforeRestart: "cordon",
		manifest: `
{apiVersion: sandboxes.example.com/v1, kind: Pool, metadata: {name: awake},
  spec: {spare: {units: 1, max: 10}, template: {spec: {idleSeconds: 86400, script: ` + serveScript + `}}}}
---
{apiVersion: sandboxes.example.com/v1, kind: Pool, metadata: {name: idle},
  spec: {spare: {units: 1, max: 10}, template: {spec: {idleSeconds: 5, script: ` + serveScript + `}}}}`,
	},
	{
		name: "vms", apiVersion: "vms.example.com/v1", unitKind: "VM", agentKind: "Machine", agents: 2, running: 1,
		manifest: `{apiVersion: vms.example.com/v1, kind: VM, metadata: {name: web}, spec: {command: [sh, -c, ` + sleepScript + `]}}`,
	},
}

func claimSandboxes(c *exampleCluster) {
	token := strings.TrimSpace(c.run(oldBuild, c.members[0], "invite", "tenant"))
	for id, pool := range []string{"awake", "idle", "idle", "idle", "idle"} {
		eventually(c.t, func(t *assert.CollectT) {
			url := fmt.Sprintf("http://%s/pools/%s/claims/%d", c.gateways[0], pool, id)
			r, err := http.NewRequestWithContext(c.t.Context(), http.MethodPut, url, nil)
			require.NoError(t, err)
			r.Header.Set("Authorization", "Bearer "+token)
			r.Close = true
			response, err := new(http.Transport).RoundTrip(r)
			require.NoError(t, err)
			defer response.Body.Close()
			body, _ := io.ReadAll(response.Body) // it only explains a failure
			require.Equal(t, http.StatusOK, response.StatusCode, "%s", body)
		})
	}
}

func TestEachExampleWithAgentsIsUpgraded(t *testing.T) {
	sources, err := filepath.Glob(filepath.Join(checkout, "examples", "*", "*.go"))
	require.NoError(t, err)
	var withAgents, listed []string
	for _, file := range sources {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		if !strings.HasSuffix(file, "_test.go") && bytes.Contains(source, []byte("app.Agents(")) {
			withAgents = append(withAgents, filepath.Base(filepath.Dir(file)))
		}
	}
	for _, e := range examples {
		listed = append(listed, e.name)
	}
	listed = append(listed, "service") // it lacks the commands of package cli, with which docs/upgrades.md is followed
	require.ElementsMatch(t, slices.Compact(withAgents), listed, "want a row in examples for each example that has agents")
}

// TestExamplesUpgrade follows docs/upgrades.md from the example of the latest release to that of the checkout. Unlike in
// TestMixedVersions, the application changes with the library.
func TestExamplesUpgrade(t *testing.T) {
	if !*upgradeExamples {
		t.Skip("needs -examples")
	}
	dependOnSources(t)
	source := extractRelease(t, latestRelease(t))
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			if _, err := os.Stat(filepath.Join(source, "examples", e.name)); os.IsNotExist(err) {
				t.Skip("the example is newer than the release")
			}
			for _, program := range e.programs {
				testenv.Need(t, program, program, "--version")
			}
			upgradeExample(startExample(t, e, buildExample(t, e.name, source)))
		})
	}
}

func upgradeExample(c *exampleCluster) {
	before, sleepers := c.settle()
	c.run(oldBuild, c.members[0], "backup", "save", filepath.Join(c.t.TempDir(), "backup"))
	for i, m := range c.members {
		c.restartMember(m, newBuild)
		c.awaitControllers(m)
		require.Equal(c.t, before, c.runs(m, sleepers), "after the upgrade of %s", m.name)
		if len(sleepers) > 0 {
			c.wake(m, sleepers[i%len(sleepers)]) // each time another, which an old member has put to sleep
		}
	}
	after, _ := c.settle()
	require.Equal(c.t, before, after, "the upgrade of the members must stop no unit")

	for _, a := range c.machines {
		c.upgradeAgent(a)
	}
	_, sleepers = c.settle()
	for _, name := range sleepers {
		c.wake(c.members[0], name)
	}
	eventually(c.t, func(t *assert.CollectT) {
		for _, unit := range c.list(t, c.members[0]) {
			if unit.Status.serves() {
				c.requireNewNeeds(t, unit)
			}
		}
	})
	for _, a := range c.machines {
		a.stop(c.t) // which stops its units
	}
}

// buildExample returns a directory with both builds of an example. Each is a script that adds the PATH which its units need.
func buildExample(t *testing.T, name, oldSource string) string {
	bin := t.TempDir()
	shell, err := exec.LookPath("sh")
	require.NoError(t, err)
	runIn(t, oldSource, "go", "build", "-buildvcs=false", "-mod=mod", "-o", filepath.Join(bin, "old.bin"), "./examples/"+name)
	runIn(t, checkout, "go", "build", "-buildvcs=false", "-o", filepath.Join(bin, "new.bin"), "./examples/"+name)
	for _, b := range []build{oldBuild, newBuild} {
		script := fmt.Sprintf("#!%s\nexport PATH=%q\nexec \"$0.bin\" \"$@\"\n", shell, os.Getenv("PATH"))
		require.NoError(t, os.WriteFile(filepath.Join(bin, string(b)), []byte(script), 0o700))
	}
	return bin
}
