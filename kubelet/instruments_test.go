package kubelet_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func fetch(k *kubelet.Kubelet, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	k.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w
}

func TestMetricsFollowPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("web", `containers: [{name: main, image: app, command: [serve], readinessProbe: {exec: {command: [check]}}}]`))
		n.wait("web", ready)
		n.rt.ExitPod("default/web", "main", 139)
		time.Sleep(time.Minute)
		synctest.Wait()
		metrics := fetch(n.k, "/metrics").Body.String()
		for _, want := range []string{
			`kubelet_terminated_containers_total{container_type="container",exit_code="139",reason="Error"} 1`,
			`kubelet_pod_start_duration_seconds_count 1`,
			`kubelet_runtime_operations_total{operation_type="start_container"} 2`,
			`kubelet_pod_worker_duration_seconds_count{operation_type="create"} 1`,
			`kubelet_running_pods 1`,
		} {
			require.Contains(t, metrics, want+"\n")
		}
		require.Regexp(t, `kubelet_pleg_relist_interval_seconds_count [1-9]`, metrics)
		require.NotContains(t, metrics, `"web"`, "no series grows with the number of pods")
		require.Regexp(t, `prober_probe_total{container="main",namespace="default",pod="web",.*probe_type="Readiness",result="successful"} [1-9]`,
			fetch(n.k, "/metrics/probes").Body.String())
		require.Contains(t, fetch(n.k, "/runningpods/").Body.String(), `"name":"web"`)
		require.Equal(t, "[+]ping ok\n[+]syncloop ok\nhealthz check passed\n", fetch(n.k, "/healthz?verbose").Body.String())

		require.NoError(t, client.For(n.cp.Client, kind.Pod).Delete(t.Context(), "default", "web"))
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Empty(t, fetch(n.k, "/metrics/probes").Body.String())
		require.Contains(t, fetch(n.k, "/runningpods/").Body.String(), `"items":[]`)
	})
}

func TestNodeLogs(t *testing.T) {
	logs, secret := t.TempDir(), filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(filepath.Join(logs, "a.log"), []byte("line\n"), 0o600))
	require.NoError(t, os.WriteFile(secret, []byte("hidden"), 0o600))
	require.NoError(t, os.Symlink(secret, filepath.Join(logs, "link")))
	k, err := kubelet.New(controllertest.New(t).Client, runtimetest.New(runtimetest.Config{}), kubelet.Config{NodeName: "n1", Root: t.TempDir(), PodLogsDir: logs})
	require.NoError(t, err)
	require.Contains(t, fetch(k, "/logs/").Body.String(), `<a href="a.log">`)
	require.Equal(t, "line\n", fetch(k, "/logs/a.log").Body.String())
	require.Equal(t, http.StatusNotFound, fetch(k, "/logs/link").Code)
	require.Equal(t, http.StatusNotImplemented, fetch(k, "/logs/?query=kubelet").Code)
}
