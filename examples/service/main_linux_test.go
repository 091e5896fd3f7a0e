package main

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// TestMain lets the test binary act as the service.
func TestMain(m *testing.M) {
	if os.Getenv("SERVICE_TEST_MAIN") == "" {
		os.Exit(m.Run())
	}
	main()
}

func command(role string, variables ...string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], role)
	cmd.Env = append(variables, "SERVICE_TEST_MAIN=1")
	return cmd
}

// start runs a process, and returns the function that stops it in order.
func start(t *testing.T, role string, variables ...string) (stop func()) {
	var output bytes.Buffer
	cmd := command(role, append(variables, "DATA_DIR="+t.TempDir())...)
	cmd.Stderr = &output
	require.NoError(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		assert.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		assert.NoError(t, cmd.Wait())
		if t.Failed() {
			t.Logf("%s:\n%s", role, &output)
		}
	})
	t.Cleanup(stop)
	return stop
}

// requireResponse repeats a request of the tenant acme until its response has a text.
func requireResponse(t *testing.T, method, url, body, want string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
		require.NoError(c, err)
		r.Header.Set("Authorization", "Bearer key")
		response, err := http.DefaultClient.Do(r)
		require.NoError(c, err)
		defer response.Body.Close()
		got, err := io.ReadAll(response.Body)
		require.NoError(c, err)
		require.Contains(c, string(got), want)
	}, 3*time.Minute, 200*time.Millisecond)
}

// TestProcesses follows docs/embedding.md, but starts the worker before its cluster exists.
func TestProcesses(t *testing.T) {
	testenv.Long(t)
	reserve := func() string { return testport.Reserve(t).String() }
	printed, err := command("secret").Output()
	require.NoError(t, err)
	secret, credential, _ := strings.Cut(strings.TrimSpace(string(printed)), "\n")
	cluster, rest := []string{reserve(), reserve(), reserve()}, []string{reserve(), reserve(), reserve()}
	servers := "CLUSTER_SERVERS=https://" + strings.Join(cluster, ",https://")

	workerMetrics, replicaMetrics := reserve(), ""
	stopWorker := start(t, "worker", servers, credential, "WORKER_NAME=a", "METRICS_LISTEN="+workerMetrics)
	var stops []func()
	for i := range cluster {
		replicaMetrics = reserve()
		stops = append(stops, start(t, "replica", servers, secret, "API_KEYS=acme=key",
			"CLUSTER_LISTEN="+cluster[i], "HTTP_LISTEN="+rest[i], "METRICS_LISTEN="+replicaMetrics))
	}
	defer stopWorker() // while it can still report that

	requireResponse(t, "PUT", "http://"+rest[0]+"/connectors/orders", `{"partitions": 2}`, `"name":"orders"`)
	requireResponse(t, "GET", "http://"+rest[1]+"/connectors/orders", "", `"running":2`)
	stops[0]()
	requireResponse(t, "PUT", "http://"+rest[1]+"/connectors/orders", `{"partitions": 3}`, `"partitions":3`)
	requireResponse(t, "GET", "http://"+rest[2]+"/connectors/orders", "", `"running":3`)
	requireResponse(t, "GET", "http://"+replicaMetrics+"/metrics", "", "keelson_store_")
	requireResponse(t, "GET", "http://"+workerMetrics+"/metrics", "", "keelson_agent_")
}
