package cli_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestLogsOfASet(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	logs := func(args string) *process {
		return start(t, withPools(), "", strings.Fields("logs "+args+" --kubeconfig "+admin.kubeconfig)...)
	}
	work := func(ctx context.Context, t *agent.Task[*task]) error {
		if t.Unit.Name == "p-1" {
			fmt.Fprint(t.Log, "about to\ncrash")
			return exitCode(3)
		}
		fmt.Fprintln(t.Log, "start", t.Unit.Status.Starts)
		<-ctx.Done()
		return nil
	}
	join := "agent --name a --data-dir " + t.TempDir() + " " + admin.do("token create agent")
	startAgent := func() *process {
		app := withPools()
		app.Agent.Runners = []agent.AnyRunner{agent.Runner[*task]{Kind: tasks, Run: work}}
		return start(t, app, "", strings.Fields(join)...)
	}
	scale := func(replicas int) {
		admin.pipe(fmt.Sprintf(`{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: p},
  spec: {completions: 2, maxFailedIndexes: 1, replicas: %d, template: {spec: {cpus: 1}}}}`, replicas), "apply").succeeds(t)
	}
	printed := func(p *process, text string) {
		t.Helper()
		require.Eventually(t, func() bool { return strings.Contains(p.stdout.String(), text) }, patience, 5*time.Millisecond, "%s", &p.stderr)
	}

	logs("pool/p").fails(t, 1, "not found")
	scale(1)
	require.Eventually(t, func() bool { return strings.Contains(admin.do("get tasks"), "p-0") }, patience, 5*time.Millisecond)
	waiting := logs("-f p-0")
	logs("pool/p").fails(t, 0, "none has a log")
	logs("pool/p -p").fails(t, 0, "none has failed")
	require.Empty(t, waiting.stop().succeeds(t), "an interrupt ends the wait for a start")
	following, a := logs("-f pool/p"), startAgent()
	printed(following, "start 1\n")
	a.stop()
	startAgent()
	printed(following, "start 2\n")
	scale(2)
	printed(following, "crash\n")
	const failed = "[p-1] about to\n[p-1] crash\n"
	require.Equal(t, "[p-0] start 1\n[p-0] start 2\n"+failed, following.stop().succeeds(t))

	require.Equal(t, "[p-0] start 2\n[p-1] crash\n", logs("pool/p --tail 1").succeeds(t))
	require.Equal(t, failed, logs("pool/p --previous").succeeds(t))
	require.Equal(t, "about to\ncrash", logs("p-1 -p").succeeds(t))
	logs("p-0 -p").fails(t, 1, "has no run that has failed")
	stamped := logs("--timestamps -l " + agent.IndexLabel + "=1").succeeds(t)
	require.Regexp(t, `^\[p-1\] 2\S+Z about to\n\[p-1\] 2\S+Z crash\n$`, stamped)
	printed(logs("-f --timestamps tasks -l "+agent.IndexLabel+"=1"), stamped)
	require.Regexp(t, `Last failure: 2\S+Z on a, start 1: Error with exit code 3`, admin.do("explain p-1"))

	t.Log("the set keeps its last failure without the unit")
	admin.do("delete task/p-1")
	previous := logs("pool/p --previous")
	require.Equal(t, failed, previous.succeeds(t))
	require.Regexp(t, `p-1 has been deleted; .* at 2\S+Z`, previous.stderr.String())
	require.Equal(t, "[p-1] crash\n", logs("pool/p -p --tail 1").succeeds(t))
	require.Equal(t, stamped, logs("pool/p -p --timestamps").succeeds(t))
	logs("pool/p -p -l "+agent.IndexLabel+"=0").fails(t, 0, "none has failed")

	for args, want := range map[string]string{
		"": "too few arguments", "p-0 -p -f": "both set", "task/p-0 -l a=b": "cannot be combined", "-l a=b=c": "--selector", "-l ,": "--selector",
	} {
		logs(args).fails(t, 2, want)
	}
}
