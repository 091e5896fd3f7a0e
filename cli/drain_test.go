package cli_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestDrainWithPinnedUnitsAndWithoutAnObject(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	a := run(t, "agent --name a --ephemeral --data-dir "+t.TempDir()+" "+s.do("token create agent"))
	s.apply("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: db, namespace: default}, spec: {cpus: 1, box: a}}")
	s.until("logs db", "three\n")

	drain := s.run("drain a")
	drain.await(t, `without a successor: (task default/db)\n`)
	drain.await(t, `waiting for task default/db \((pinned to a)\)`)
	s.run("drain a --force --yes").fails(t, 1, "can run nowhere else: task default/db")
	require.Empty(t, drain.stdout.String())
	s.do("delete task db")
	require.Equal(t, "box/a is drained\n", drain.succeeds(t))

	a.stop()
	s.until("status", "stay drained if they return within a day: a")
	s.do("drain a")
	s.do("uncordon a")
	require.NotContains(t, s.do("status"), "stay drained")
	s.run("uncordon a").fails(t, 1, "not found")
}

func TestForcedDrainKeepsUnknownStatusFields(t *testing.T) {
	t.Parallel()
	type (
		laterStatus struct {
			agent.UnitStatus `json:",inline"`
			Later            string `json:"later,omitempty"`
		}
		laterTask = kind.Object[taskSpec, laterStatus]
	)
	laterTasks := kind.Must(kind.Define[taskSpec, laterStatus]("farm.example.com/v1", "Task"))
	later := farm()
	later.Config.Kinds[1] = laterTasks.Kind()
	busy := func(*laterTask) agent.Needs { return agent.Needs{Busy: true} }
	later.Config.Agents[0].Runs = []agent.AnyUnits{agent.Units[*laterTask]{Kind: laterTasks, Needs: busy}}
	report := func(ctx context.Context, t *agent.Task[*laterTask]) error {
		err := t.UpdateStatus(ctx, func(task *laterTask) { task.Status.Later = "kept" })
		fmt.Fprintln(t.Log, "reported")
		<-ctx.Done()
		return err
	}
	later.Agent.Runners = []agent.AnyRunner{agent.Runner[*laterTask]{Kind: laterTasks, Run: report}}
	server := start(t, later, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t: t, kubeconfig: server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	start(t, later, "", strings.Fields("agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))...)
	admin.apply(fmt.Sprintf(aTask, "first", 1))
	admin.until("logs first", "reported")
	admin.do("drain a --force")
	stored := start(t, later, "", "get", "task", "first", "-o", "yaml", "--kubeconfig", admin.kubeconfig).succeeds(t)
	require.Contains(t, stored, "later: kept")
}

func TestForcedDrainNeedsGetOfUnits(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+s.do("token create agent"))
	s.apply("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: db, namespace: default}, spec: {cpus: 1, box: a}}")
	s.until("logs db", "three\n")
	operator := s.newUser("operator")
	grant(s.user, "operator", "{apiGroups: [farm.example.com], resources: [boxes, tasks, tasks/status], verbs: [list, patch, update]}")
	operator.until("get tasks", "db")
	operator.run("drain a --force").fails(t, 1, `cannot get resource "tasks"`)
	require.Equal(t, "Running", s.do("get task db -o jsonpath={.status.phase}"))
}
