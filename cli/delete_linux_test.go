package cli_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// deleteAtTerminal runs the command delete with a terminal as its standard error.
func (u user) deleteAtTerminal(arguments string) *process {
	screen, terminal, err := pty.Open()
	require.NoError(u.t, err)
	root := cli.New(withPools()).Root
	cli.Finalize(root)
	cmd, _, err := root.Find([]string{"delete"})
	require.NoError(u.t, err)
	cmd.SetErr(terminal)
	running := startTree(u.t, root, "", strings.Fields("delete "+arguments+" --kubeconfig "+u.kubeconfig)...)
	seen := &process{cancel: running.cancel, exited: make(chan struct{})}
	go func() {
		running.wait()
		_ = terminal.Close()
	}()
	go func() {
		defer close(seen.exited)
		_, _ = io.Copy(&seen.stderr, screen) // fails when the terminal is closed
		_ = screen.Close()
		seen.code = running.wait().code
	}()
	return seen
}

func TestDeleteCanBeCanceledBeforeItDestroysData(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	admin := startPoolsWithData(t)
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	const inSet = "tasks -l agent.keelson.dev/set="
	for name, spec := range map[string]string{
		"logs": "perAgent: true", "db": "ordered: true", "idle": "spare: {units: 1, max: 1}", "batch": "completions: 1",
	} {
		const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: %s}, spec: {%s, template: {spec: {cpus: 1}}}}`
		admin.pipe(fmt.Sprintf(manifest, name, spec), "apply").succeeds(t)
		admin.until("get -o yaml "+inSet+name, "created: true")
	}
	for _, name := range []string{"one", "two", "three"} {
		const manifest = "{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: %s, namespace: default}, spec: {cpus: 1}}"
		admin.apply(fmt.Sprintf(manifest, name))
		admin.until("get -o yaml task "+name, "created: true")
	}

	const warning, all = "removes the lasting data of ", `task default/batch-0, task default/one, task default/three, task default/two`
	for arguments, units := range map[string]string{
		"pools --all":       "task default/batch-0",
		"task db-0 one":     "task default/one",
		"namespace default": all,
	} {
		p := admin.deleteAtTerminal(arguments)
		p.await(t, warning+units+"\r\n")
		require.NotZero(t, p.stop().code)
	}
	require.NotContains(t, admin.do("get -o yaml pool/logs pool/db task/db-0 task/one"), "deletionTimestamp")

	unattended := admin.deleteAtTerminal("task one --wait=false --timeout 9s") // the delay does not count
	for _, arguments := range []string{
		"task two --dry-run=server", "task two --yes", "pool db idle logs", "pool batch --cascade orphan",
		"task absent --ignore-not-found",
	} {
		p := admin.deleteAtTerminal(arguments)
		p.succeeds(t)
		require.NotContains(t, p.stderr.String(), warning, arguments)
	}
	script := admin.run("delete task three")
	script.succeeds(t)
	require.NotContains(t, script.stderr.String(), warning)
	unattended.succeeds(t)
	admin.until("get task one", "not found")
}
