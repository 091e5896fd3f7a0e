package kubelet_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// countingRuntime reports a kill in each container for every ten minutes since its start.
type countingRuntime struct{ *runtimetest.Runtime }

func (countingRuntime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{EnforcesLimits: true}
}

func (r countingRuntime) ContainerStatus(ctx context.Context, id string, verbose bool) (*runtimeapi.ContainerStatusResponse, error) {
	response, err := r.Runtime.ContainerStatus(ctx, id, verbose)
	if err == nil && verbose {
		age := time.Since(time.Unix(0, response.Status.StartedAt))
		response.Info = map[string]string{"oomKills": strconv.Itoa(int(age / (10 * time.Minute)))}
	}
	return response, err
}

func (n *node) containerMetrics() string {
	w := httptest.NewRecorder()
	n.k.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics/cadvisor", nil))
	return w.Body.String()
}

func (n *node) requireOOMKills(want int) {
	n.t.Helper()
	require.Regexp(n.t, `\ncontainer_oom_events_total\{container="main",.*pod="p"\} `+strconv.Itoa(want)+`\n`, n.containerMetrics())
	page, err := client.For(n.cp.Client, kind.Event).List(n.t.Context())
	require.NoError(n.t, err)
	var events int32
	for _, e := range page.Items {
		if e.Reason == "OOMKilled" {
			require.Equal(n.t, "The kernel has killed a process of container main for lack of memory", e.Message)
			events += e.Count
		}
	}
	require.EqualValues(n.t, want, events)
}

func TestAnOOMKillThatTheContainerSurvivesIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := runtimetest.New(runtimetest.Config{})
		n := newNodeOn(t, rt, countingRuntime{rt})
		n.run(podOf("p", "containers: [{name: main, image: app}]"))
		time.Sleep(time.Minute)
		n.requireOOMKills(0)
		time.Sleep(10 * time.Minute)
		n.requireOOMKills(1)
		n.stop()
		n.start()
		time.Sleep(time.Minute)
		n.requireOOMKills(1)
		time.Sleep(10 * time.Minute)
		n.requireOOMKills(2)
	})
}

func TestAnOOMKillOfTheMainProcessIsReportedUntilThePodGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior {
			return runtimetest.Behavior{Exits: true, After: time.Second, OOMKilled: true}
		}}))
		n.run(podOf("p", "restartPolicy: Never\ncontainers: [{name: main, image: app}]"))
		time.Sleep(time.Minute)
		n.requireOOMKills(1)
		require.NoError(t, client.For(n.cp.Client, kind.Pod).Delete(t.Context(), "default", "p"))
		time.Sleep(time.Minute)
		require.NotContains(t, n.containerMetrics(), "container_oom_events_total")
	})
}
