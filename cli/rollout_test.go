package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
)

var pools = kind.Must(agent.DefineSet[taskSpec](tasks.Kind(), "Pool"))

func withPools() cli.App {
	app := farm()
	units := app.Config.Agents[0].Runs[0].(agent.Units[*task])
	units.Sets = pools.Kind()
	app.Config.Agents[0].Runs[0] = units
	app.Config.Kinds = append(app.Config.Kinds, pools.Kind())
	return app
}

func TestRolloutTakesKindAndName(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	kubeconfig := s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)
	status := func(args string) *process {
		return start(t, withPools(), "", strings.Fields("rollout status "+args+" --kubeconfig "+kubeconfig)...)
	}
	for _, args := range []string{"hd", "pool/hd", "pool hd", "pools.farm.example.com hd"} {
		status(args).fails(t, 1, `pools.farm.example.com "hd" not found`)
	}
	status("task hd").fails(t, 2, `unknown kind "task": want pool`)
	status("pool/hd sd").fails(t, 2, "want KIND/NAME")
}

func TestApplyAfterUndo(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	apply := func(labels string) {
		const pool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: p},
  spec: {replicas: 0, template: {metadata: {labels: {%s}}, spec: {cpus: 1}}}}`
		admin.pipe(fmt.Sprintf(pool, labels), "apply").succeeds(t)
	}
	labels := func() string { return admin.do("get pool/p -o jsonpath={.spec.template.metadata.labels}") }
	apply("first: v")
	admin.do("wait pool/p --for=jsonpath={.status.history[0]} --timeout %s", patience)
	apply("second: v")
	start(t, withPools(), "", "rollout", "undo", "p", "--kubeconfig", admin.kubeconfig).succeeds(t)
	require.JSONEq(t, `{"first":"v"}`, labels())
	apply("second: v")
	require.JSONEq(t, `{"second":"v"}`, labels())
}

func TestRolloutStatusWaitsForAnAgent(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	const pool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: p}, spec: {perAgent: true, template: {spec: {cpus: 1}}}}`
	admin.pipe(pool, "apply").succeeds(t)
	admin.do("wait pool/p --for=condition=Reconciling --timeout %s", patience)
	start(t, withPools(), "", "rollout", "status", "p", "--timeout", "1s", "--kubeconfig", admin.kubeconfig).fails(t, 1, "pool/p")
	status := start(t, withPools(), "", "status", "--kubeconfig", admin.kubeconfig).succeeds(t)
	require.Contains(t, status, "sets that are not ready: pool default/p (WaitingForAgents)")
}
