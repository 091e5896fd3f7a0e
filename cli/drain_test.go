package cli_test

import (
	"testing"

	"github.com/stretchr/testify/require"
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
