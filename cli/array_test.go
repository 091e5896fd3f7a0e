package cli_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
)

func TestRolloutStatusOfArrays(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	run := func(args ...string) *process {
		return start(t, withPools(), "", append(args, "--kubeconfig", admin.kubeconfig)...)
	}
	apply := func(name, more string) {
		manifest := `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: ` + name + `},
  spec: {completions: 2, template: {spec: {cpus: 1}}` + more + `}}`
		admin.pipe(manifest, "apply").succeeds(t)
	}
	apply("p", "")
	admin.do("wait pool/p --for=condition=Reconciling --timeout %s", patience)
	run("rollout", "status", "p", "--timeout", "1s").fails(t, 1, "waiting for the array: 0 of 2 indexes have succeeded")
	run("rollout", "pause", "p").fails(t, 1, "scale it to 0")
	require.Contains(t, run("get", "pools").succeeds(t), "Running (0/2)")
	require.NotContains(t, run("status").succeeds(t), "sets that are not ready")

	apply("p", ", canceled: true")
	run("rollout", "status", "p").fails(t, 1, "the array has ended as Canceled: 0 of 2 indexes have succeeded")

	apply("done", ", replicas: 0")
	admin.do("wait pool/done --for=condition=Reconciling --timeout %s", patience)
	c, err := https.FromKubeconfig(admin.kubeconfig)
	require.NoError(t, err)
	defer c.Close()
	_, err = client.For(c, pools).MutateStatus(t.Context(), "default", "done", func(pool *agent.Set[taskSpec]) error {
		pool.Status.Array.SucceededIndexes = "0,1"
		return nil
	})
	require.NoError(t, err)
	require.Contains(t, run("rollout", "status", "done").succeeds(t), "pool/done is complete: 2 of 2 indexes have succeeded")
}
