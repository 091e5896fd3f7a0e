package cli_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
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

func TestGetAndUndoWithATemplateThatMatchesNoAgent(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	apply := func(box, awaited string) {
		const pool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: p},
  spec: {perAgent: true, template: {spec: {cpus: 1, box: %s}}}}`
		admin.pipe(fmt.Sprintf(pool, box), "apply").succeeds(t)
		admin.until("get pool/p -o yaml", awaited)
	}
	undo := func(flags string) string {
		p := start(t, withPools(), "", strings.Fields("rollout undo p --kubeconfig "+admin.kubeconfig+" "+flags)...)
		return p.succeeds(t) + p.stderr.String()
	}
	apply("a", "stableRevision: 1")
	apply("mistyped", "revision: 2")
	require.Regexp(t, `NAME +READY +UP-TO-DATE +AVAILABLE +BUSY +ROLLOUT +AGE\np +1/0 +0 +1 +0 `, admin.do("get pools"))

	apply("mistyped-again", "revision: 3")
	output := undo("")
	require.Contains(t, output, "has the template of revision 2")
	require.Equal(t, 1, strings.Count(output, "Warning: the template matches no box"), output)
	require.Contains(t, output, "to return to the stable one instead, add --to-revision 1")
	require.Equal(t, "pool/p has the template of revision 1\n", undo("--to-revision 1"))
}

func TestRolloutContinueOverrulesAVerdict(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	rollout := func(verb string) *process {
		return start(t, withPools(), "", "rollout", verb, "p", "--kubeconfig", admin.kubeconfig)
	}
	apply := func(replicas int) {
		const pool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: p}, spec: {replicas: %d, template: {spec: {cpus: %d}}}}`
		admin.pipe(fmt.Sprintf(pool, replicas, replicas+1), "apply").succeeds(t)
	}
	apply(0)
	require.Contains(t, rollout("continue").succeeds(t), "has no rollout under way")
	admin.until("get pool/p -o yaml", "agent.keelson.dev/continued-at")
	apply(1)
	admin.until("get pool/p -o yaml", "revision: 2")

	const evidence = "41 of 44 requests failed, against 0 of 130"
	c, err := https.FromKubeconfig(admin.kubeconfig)
	require.NoError(t, err)
	_, err = client.For(c, pools).MutateStatus(t.Context(), "default", "p", func(p *agent.Set[taskSpec]) error {
		verdict := metav1.Condition{Type: "TemplateAccepted", Status: "False", Reason: "Worse", Message: "revision 2: " + evidence}
		meta.SetStatusCondition(&p.Status.Conditions, verdict)
		return nil
	})
	require.NoError(t, err)
	rollout("status").fails(t, 1, "the rollout was stopped at revision 2: "+evidence)
	require.Contains(t, rollout("history").succeeds(t), "Revision 2 was worse than the stable one: "+evidence)
	require.Contains(t, admin.do("get pools"), " Worse ")
	require.Equal(t, "pool/p continues with revision 2\n", rollout("continue").succeeds(t))
	require.Contains(t, admin.do("get pools"), " RollingOut ")

	_, err = client.For(c, pools).MutateStatus(t.Context(), "default", "p", func(p *agent.Set[taskSpec]) error {
		meta.FindStatusCondition(p.Status.Conditions, "Progressing").Reason = "ProgressDeadlineExceeded"
		return nil
	})
	require.NoError(t, err)
	admin.until("get pool/p -o yaml", "type: Stalled")
	rollout("continue").fails(t, 1, `run "rollout pause" and "rollout resume"`)
}

func TestRolloutUndoReturnsToAWorseTemplateOnlyByItsNumber(t *testing.T) {
	t.Parallel()
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	undo := func(flags ...string) *process {
		return start(t, withPools(), "", append([]string{"rollout", "undo", "p", "--kubeconfig", admin.kubeconfig}, flags...)...)
	}
	apply := func(replicas, revision int) {
		const pool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: p}, spec: {replicas: %d, template: {spec: {cpus: %d}}}}`
		admin.pipe(fmt.Sprintf(pool, replicas, revision), "apply").succeeds(t)
		admin.until("get pool/p -o yaml", fmt.Sprint("revision: ", revision))
	}
	apply(0, 1)
	apply(0, 2)
	admin.until("get pool/p -o yaml", "stableRevision: 2")
	back := undo()
	require.Equal(t, "pool/p has the template of revision 1\n", back.succeeds(t))
	require.NotContains(t, back.stderr.String(), "--to-revision", "the stable revision is the one that is being undone")
	admin.until("get pool/p -o yaml", "stableRevision: 3")

	apply(1, 4)
	c, err := https.FromKubeconfig(admin.kubeconfig)
	require.NoError(t, err)
	_, err = client.For(c, pools).MutateStatus(t.Context(), "default", "p", func(p *agent.Set[taskSpec]) error {
		verdict := metav1.Condition{Type: "TemplateAccepted", Status: "False", Reason: "Worse", Message: "revision 4: 9 of 9 requests failed"}
		meta.SetStatusCondition(&p.Status.Conditions, verdict)
		return nil
	})
	require.NoError(t, err)
	admin.until("get pool/p -o yaml", "result: Worse")
	apply(1, 5)
	undo().fails(t, 1, "the previous revision, 4, was stopped as worse")
	require.Equal(t, "pool/p has the template of revision 4\n", undo("--to-revision", "4").succeeds(t))
}

func TestGetShowsThatASetSleeps(t *testing.T) {
	t.Parallel()
	app := withPools()
	app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Sets: pools.Kind(), Needs: func(*task) agent.Needs {
		return agent.Needs{SleepAfter: time.Second, Ports: []agent.Port{{Name: "http", Private: true}}}
	}}
	s := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	const pool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: p}, spec: {replicas: %d, template: {spec: {cpus: 1}}}}`
	admin.pipe(fmt.Sprintf(pool, 2), "apply").succeeds(t)
	admin.until("get pools", "RolloutComplete (2 asleep)")
	admin.pipe(fmt.Sprintf(pool, 0), "apply").succeeds(t)
	admin.until("get pools", "RolloutComplete  ")
}

func TestWarmPoolWithPeersGetsAWarning(t *testing.T) {
	t.Parallel()
	app := withPools()
	app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Sets: pools.Kind(), Needs: func(t *task) agent.Needs {
		return agent.Needs{Peers: t.Spec.CPUs > 1}
	}}
	server := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	warnings := func(name, size string, cpus int) string {
		const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: %s}, spec: {%s, template: {spec: {cpus: %d}}}}`
		p := admin.pipe(fmt.Sprintf(manifest, name, size, cpus), "apply")
		p.succeeds(t)
		return p.stderr.String()
	}
	require.NotContains(t, warnings("plain", "replicas: 2", 2), "has Peers")
	require.NotContains(t, warnings("warm", "spare: {units: 1, max: 2}", 1), "has Peers")
	require.Contains(t, warnings("warm", "spare: {units: 1, max: 2}", 2), "has Peers")
	require.NotContains(t, warnings("warm", "spare: {units: 1, max: 3}", 2), "has Peers")
}
