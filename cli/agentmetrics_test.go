package cli_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testport"
)

func TestAnAgentServesMetrics(t *testing.T) {
	t.Parallel()
	s, address := startServer(t, t.TempDir(), ""), testport.Reserve(t).String()
	command := "agent --name a --data-dir " + t.TempDir() + " " + s.do("token create agent") + " --metrics-listen "
	run(t, command+"9464").fails(t, 1, "--metrics-listen: want a free HOST:PORT")
	run(t, command+address)
	s.apply("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: db, namespace: default}, spec: {cpus: 1}}")
	s.until("logs db", "three\n")
	response, err := http.Get("http://" + address + "/metrics")
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Regexp(t, `keelson_agent_running_units\{.*\} 1\n`, string(text))
}
