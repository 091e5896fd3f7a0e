package cli_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func (s *archiveSite) drain(arguments string) *process {
	return start(s.t, archiveApp(), "", strings.Fields("drain "+arguments+" --kubeconfig "+s.kubeconfig)...)
}

func TestMoveData(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	s.startUnit()
	s.data("", "move db").fails(t, 1, "there is no other Box")
	s.data("", "move box/a").fails(t, 2, "is an agent")
	s.startAgent("b")
	s.data("", "move db --to c").fails(t, 1, "Box c does not exist")
	require.Equal(t, "the data of task/db is on a already\n", s.data("", "move db --to a").succeeds(t))

	move := s.data("", "move db")
	id := regexp.MustCompile(`^moved task/db to b; its new ID is (\S+)\n$`).FindStringSubmatch(move.succeeds(t))[1]
	require.Contains(t, move.stderr.String(), "task/db: leaving a\ntask/db: copying from a to b\n")
	s.until("logs db", `start 2 reads "hello", new: false`)
	require.Contains(t, s.data("", "move %s --to a", id).succeeds(t), "moved "+id+" to a")
}

func TestDrainWithMoveData(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	s.startUnit()
	const manifest = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: kv},
  spec: {ordered: true, replicas: %d, template: {spec: {cpus: 1}}}}`
	s.pipe(fmt.Sprintf(manifest, 1), "apply").succeeds(t)
	s.until("logs kv-0", "start 1")
	s.pipe(fmt.Sprintf(manifest, 0), "apply").succeeds(t)
	s.do("wait task/kv-0 --for=delete")
	s.data(tarWith(t, "greeting", 2, "hi"), "import old - --agent a").succeeds(t)
	s.startAgent("b")
	s.drain("a --to b").fails(t, 2, "--to needs --move-data")

	drain := s.drain("a --move-data")
	drain.fails(t, 1, `a still has the lasting data of tasks default/kv-0 (Retained), for which there is no unit to place: `+
		`run "drain a --move-data --to AGENT"`)
	require.Contains(t, drain.stderr.String(), "tasks default/db: moved to b\n")
	require.Contains(t, drain.stderr.String(), "and that of tasks default/old (Unowned), which does not move")
	s.until("logs db", `start 2 reads "hello", new: false`)

	s.drain("a --move-data --to b").fails(t, 1, "a still has the lasting data of tasks default/old (Unowned)")
	drain = s.drain("a --move-data --leave-data")
	require.Equal(t, "box/a is drained\n", drain.succeeds(t))
	require.NotContains(t, drain.stderr.String(), "GivenUp")
	box, err := client.For(s.client(), boxes).Get(t.Context(), "", "a")
	require.NoError(t, err)
	require.False(t, agentapi.Cordoned(box))
}
