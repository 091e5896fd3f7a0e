package app_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

// Applications may hold ReplaceRun in a variable of its released type.
var _ func(*agenttest.Fleet, kind.Type[*task], func(context.Context, *agent.Task[*task]) error) = agenttest.ReplaceRun[*task]

// modelServer is a container with probes, whose Prepare and Run the application has wrapped.
type modelServer struct {
	downloads, wrappedRuns atomic.Int32
	hung                   atomic.Bool
}

func (m *modelServer) start(t testing.TB, private bool) *agenttest.Fleet {
	runner := container.Runner(&container.Host{}, tasks, func(u *task) container.Spec {
		spec := container.Spec{Command: []string{"serve"}, Ports: map[string]int{"http": 8080}}
		spec.Readiness = container.Probe{Port: 8080, Path: "/ready", Period: time.Second}
		spec.Liveness = container.Probe{Command: []string{"ping"}, Period: time.Second}
		switch u.Spec.Script {
		case "invalid":
			spec.Command = nil
		case "assigned":
			spec.Ports, spec.Readiness.Port = nil, max(1, u.Status.Port("http"))
		case "unknown":
			spec.Readiness.Port = 8081
		}
		return spec
	})
	prepare, run := runner.Prepare, runner.Run
	runner.Prepare = func(ctx context.Context, t *agent.Task[*task]) error {
		m.downloads.Add(1)
		return prepare(ctx, t)
	}
	runner.Run = func(ctx context.Context, t *agent.Task[*task]) error {
		m.wrappedRuns.Add(1)
		return run(ctx, t)
	}
	needs := func(*task) agent.Needs { return agent.Needs{Ports: []agent.Port{{Name: "http", Private: private}}} }
	return agenttest.New(t, controlplane.Config{Parts: app.Parts{hostsPart, app.Units(tasks).WithNeeds(needs).WithRunner(runner)}})
}

// loadAndServe is ready after a minute.
func loadAndServe(_ context.Context, t *agent.Task[*task]) error {
	listener, err := t.Listen("http")
	if err != nil {
		return err
	}
	began := time.Now()
	_ = http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/ready" || time.Since(began) < time.Minute {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	return nil
}

func (m *modelServer) exec(_ context.Context, _ *agent.Task[*task], e *agent.Exec) error {
	if e.Command[0] != "ping" || m.hung.Load() {
		return errors.New("no answer")
	}
	return nil
}

func statusAfter(t *testing.T, fleet *agenttest.Fleet, d time.Duration, name string) agent.UnitStatus {
	fleet.Advance(d)
	u, err := client.For(fleet.Client(), tasks).Get(t.Context(), "default", name)
	require.NoError(t, err)
	return u.Status
}

func TestReplaceContainerKeepsProbesAndWrappers(t *testing.T) {
	for _, private := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var m modelServer
			fleet := m.start(t, private)
			agenttest.ReplaceContainer(fleet, tasks, loadAndServe, m.exec)
			fleet.Join("a")
			for _, script := range []string{"mapped", "assigned", "unknown", "invalid"} {
				require.NoError(t, create(t, fleet.Client(), tasks, script, taskSpec{Script: script}))
			}

			loading := statusAfter(t, fleet, 50*time.Second, "mapped")
			require.Equal(t, agent.Running, loading.Phase)
			require.False(t, loading.Ready)
			require.True(t, statusAfter(t, fleet, 20*time.Second, "mapped").Ready)
			require.True(t, statusAfter(t, fleet, 0, "assigned").Ready)
			require.False(t, statusAfter(t, fleet, 0, "unknown").Ready)
			require.Contains(t, statusAfter(t, fleet, 0, "invalid").Message, "neither an image nor a command")
			require.EqualValues(t, 4, m.downloads.Load())
			require.EqualValues(t, 3, m.wrappedRuns.Load())

			m.hung.Store(true)
			require.Equal(t, "Unhealthy", statusAfter(t, fleet, 10*time.Second, "mapped").Reason)
		})
	}
}

func TestReplaceRunKeepsProbesOnlyAfterReplaceContainer(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var m modelServer
			fleet := m.start(t, false)
			if keeps {
				agenttest.ReplaceContainer(fleet, tasks, succeed, m.exec)
			}
			agenttest.ReplaceRun(fleet, tasks, loadAndServe)
			fleet.Join("a")
			require.NoError(t, create(t, fleet.Client(), tasks, "model", taskSpec{Script: "mapped"}))

			require.Equal(t, !keeps, statusAfter(t, fleet, 50*time.Second, "model").Ready)
			require.True(t, statusAfter(t, fleet, 20*time.Second, "model").Ready)
			require.Equal(t, keeps, m.downloads.Load() == 1)
			require.Zero(t, m.wrappedRuns.Load())
		})
	}
}

// failures records the errors of a test instead of failing it.
type failures struct {
	testing.TB
	texts chan string
}

func (f failures) Errorf(format string, args ...any) { f.texts <- fmt.Sprintf(format, args...) }

func TestACommandWithoutExecFailsTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m modelServer
		reported := failures{TB: t, texts: make(chan string, 100)}
		fleet := m.start(reported, false)
		agenttest.ReplaceContainer(fleet, tasks, loadAndServe, nil)
		fleet.Join("a")
		require.NoError(t, create(t, fleet.Client(), tasks, "model", taskSpec{Script: "mapped"}))
		fleet.Advance(10 * time.Second)
		require.Len(t, reported.texts, 1)
		require.Contains(t, <-reported.texts, `runs the command ["ping"], but exec is nil`)
	})
}
