package container_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// The scripts that the fake runtime imitates; see behave.
const (
	printsEnv  = `echo "$GREETING $PASSWORD"`
	ticks      = `trap 'echo stopped; exit 0' TERM; i=0; while :; do i=$((i+1)); echo "tick $i"; sleep 0.05; done`
	eatsMemory = `x=0123456789abcdef; while :; do x=$x$x; done`
)

// suite runs on every runtime. Each test gets a site whose agent is stopped.
var suite = []struct {
	name string
	test func(*testing.T, *site)
}{
	{"Result", testResult},
	{"StartError", testStartError},
	{"Environment", testEnvironment},
	{"Exec", testExec},
	{"Metrics", testMetrics},
	{"Probes", testProbes},
	{"Timeout", testTimeout},
	{"OutOfMemory", testOutOfMemory},
	{"TinyLimit", testTinyLimit},
	{"Adopted", testAdopted},
	{"Restarts", testRestarts},
	{"EndsWhileTheAgentIsDown", testEndsWhileTheAgentIsDown},
	{"KilledAtEveryStep", testKilledAtEveryStep},
	{"KilledWhileStopping", testKilledWhileStopping},
}

func testResult(t *testing.T, s *site) {
	s.start("")
	s.submit("good", s.script("echo fine >&2"))
	s.submit("bad", s.script("echo one; echo two; exit 3"))
	require.Equal(t, agent.Succeeded, s.await("good", agent.UnitStatus.Ended).Phase)
	require.Equal(t, "fine\n", s.awaitLog("good", ""))
	status := s.await("bad", agent.UnitStatus.Ended)
	require.Equal(t, []any{agent.Failed, "Error", "exit status 3", int32(3)},
		[]any{status.Phase, status.Reason, status.Message, status.ExitCode})
	require.Equal(t, "one\ntwo\n", s.awaitLog("bad", ""))
	require.NotNil(t, status.Keelson.Usage)
	s.awaitNoSandboxes()
}

func testStartError(t *testing.T, s *site) {
	s.start("")
	spec := s.script("")
	spec.Container.Command = []string{"/keelson/no-such-command"}
	s.submit("j", spec)
	status := s.await("j", agent.UnitStatus.Ended)
	require.Equal(t, "StartError", status.Reason)
	require.Contains(t, status.Message, "no-such-command")
	s.awaitNoSandboxes()
}

func testEnvironment(t *testing.T, s *site) {
	s.start("")
	s.setLogin(map[string]string{"password": "correct horse"})
	spec := s.script(printsEnv)
	spec.Needs.Secrets = []string{"login"}
	spec.Container.Env = map[string]string{"GREETING": "hello"}
	spec.Container.Secrets = []container.Secret{{Name: "login", Keys: map[string]string{"password": "PASSWORD"}}}
	s.submit("j", spec)
	require.Equal(t, "hello ***\n", s.awaitLog("j", "\n"))
}

func testExec(t *testing.T, s *site) {
	s.start("")
	s.submit("j", s.script("sleep 1000"))
	s.await("j", agent.UnitStatus.Available)
	var out strings.Builder
	err := s.jobs().Exec(t.Context(), "default", "j", []string{"sh", "-c", "echo inside; exit 7"}, client.Streams{Stdout: &out})
	require.Equal(t, &client.ExitError{Code: 7}, err)
	require.Equal(t, "inside\n", out.String())
}

func testProbes(t *testing.T, s *site) {
	s.start("")
	probe := func(command string) container.Probe {
		return container.Probe{Command: []string{"sh", "-c", command}, Period: 100 * time.Millisecond, Timeout: time.Minute, Failures: 2}
	}
	healthy, hung, slow := s.script("sleep 1000"), s.script("sleep 1000"), s.script("sleep 1000")
	healthy.Container.Startup, healthy.Container.Readiness, healthy.Container.Liveness = probe("true"), probe("true"), probe("true")
	hung.Container.Liveness, slow.Container.Startup = probe("echo stuck; false"), probe("false")
	slow.Container.Startup.Period = time.Nanosecond // below the minimum
	s.submit("healthy", healthy)
	s.submit("hung", hung)
	s.submit("slow", slow)
	status := s.await("hung", agent.UnitStatus.Ended)
	require.Equal(t, "Unhealthy: the liveness probe has failed 2 times: exit status 1: stuck", status.Reason+": "+status.Message)
	require.Contains(t, s.await("slow", agent.UnitStatus.Ended).Message, "the startup probe has not succeeded within 200ms")
	require.EqualValues(t, 1, s.await("healthy", agent.UnitStatus.Available).Starts)
}

func testTimeout(t *testing.T, s *site) {
	s.start("")
	spec := s.script("sleep 1000")
	spec.Needs.Timeout = 300 * time.Millisecond
	s.submit("j", spec)
	status := s.await("j", agent.UnitStatus.Ended)
	require.Equal(t, []any{agent.Failed, "TimedOut"}, []any{status.Phase, status.Reason})
	s.awaitNoSandboxes()
}

func testOutOfMemory(t *testing.T, s *site) {
	s.start("")
	spec := s.script(eatsMemory)
	spec.Container.Limits = container.Limits{MemoryBytes: 32 << 20, MilliCPU: 500, Processes: 50}
	s.submit("j", spec)
	status := s.await("j", agent.UnitStatus.Ended)
	require.Equal(t, "OOMKilled", status.Reason, status.Message)
	require.InDelta(t, 32<<20, status.Keelson.Usage.PeakMemoryBytes, 8<<20)
	s.awaitOOMEvents("j", 1)
	s.awaitMetrics(`keelson_agent_oom_kills_total [1-9]`, true)
}

// awaitOOMEvents waits until a unit has that many events about OOM kills.
func (s *site) awaitOOMEvents(name string, want int32) {
	s.t.Helper()
	s.eventually(func() any {
		page, err := client.For(s.client(), kind.Event).List(s.t.Context())
		var count int32
		for _, e := range page.Items {
			if e.Reason == "OOMKilled" && e.InvolvedObject.Name == name {
				count += e.Count
			}
		}
		if err != nil || count != want {
			return []any{name, count, want, err}
		}
		return nil
	})
}

func testTinyLimit(t *testing.T, s *site) {
	s.start("")
	for quantity, want := range map[string]string{"512m": "such as 512Mi", "512": "did you mean 512Mi?", "524288": "did you mean 524288Ki?"} {
		spec := s.script("true")
		spec.Container.Limits.MemoryBytes = new(resource.MustParse(quantity)).Value()
		s.submit("j"+quantity, spec)
		require.Contains(t, s.await("j"+quantity, agent.UnitStatus.Ended).Message, want)
	}
}

func testAdopted(t *testing.T, s *site) {
	s.start("")
	s.submit("wrapped", outliving(s.script("sleep 1000")))
	s.await("wrapped", agent.UnitStatus.Available)
	s.stop()
	s.start("")
	s.awaitLog("wrapped", "adopted: false\nadopted: true\n")
}

// testRestarts stops and kills the agent under a unit that outlives it, and one that does not.
func testRestarts(t *testing.T, s *site) {
	s.start("")
	spec := s.script(ticks)
	spec.Needs.Policy.GraceSeconds = 60
	s.submit("tethered", spec)
	spec.Container.Outlives = true
	spec.Container.Readiness = container.Probe{Command: []string{"true"}, Timeout: time.Minute}
	s.submit("j", spec)
	before := s.await("j", agent.UnitStatus.Available)
	for round, end := range []func(){s.stop, s.kill} {
		starts := s.await("tethered", func(now agent.UnitStatus) bool { return now.Available() && int(now.Starts) > round }).Starts
		process := s.status("j").Keelson.Process
		end()
		<-time.After(300 * time.Millisecond) // for output while no agent runs
		s.start("")
		after := s.await("j", func(now agent.UnitStatus) bool { return now.Keelson.Process != process })
		require.Equal(t, []any{int32(1), before.AvailableAt}, []any{after.Starts, after.AvailableAt})
		s.await("tethered", func(now agent.UnitStatus) bool { return now.Available() && now.Starts == starts+1 })
		s.eventually(func() any {
			if n := s.sandboxes(); n != 2 {
				return n
			}
			return nil
		})
	}
	s.awaitLog("j", "tick 20\n")
	s.cancel("j")
	require.Equal(t, agent.Canceled, s.await("j", agent.UnitStatus.Ended).Phase)
	requireTicks(t, s.awaitLog("j", ""))
}

func requireTicks(t *testing.T, log string) {
	t.Helper()
	lines := strings.Split(strings.ReplaceAll(log, "Terminated\n", ""), "\n") // some shells print this
	require.Equal(t, []string{"stopped", ""}, lines[len(lines)-2:])
	for i, line := range lines[:len(lines)-2] {
		require.Equal(t, fmt.Sprint("tick ", i+1), line)
	}
}

func testEndsWhileTheAgentIsDown(t *testing.T, s *site) {
	s.start("")
	spec := s.script("echo one; sleep 1; echo two; exit 3")
	spec.Container.Outlives = true
	spec.Needs.Policy = agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1}
	s.submit("j", spec)
	s.awaitLog("j", "one")
	s.kill()
	<-time.After(1200 * time.Millisecond)
	s.start("")
	status := s.await("j", agent.UnitStatus.Ended)
	require.Equal(t, []any{"Error", int32(3), int32(1)}, []any{status.Reason, status.ExitCode, status.Starts})
	require.Equal(t, "one\ntwo\n", s.awaitLog("j", ""))
}

func testKilledAtEveryStep(t *testing.T, s *site) {
	type step struct {
		name            string
		claims, repeats bool // a further start is claimed; a unit that does not outlive the agent may run twice
	}
	steps := []step{
		{"after CreateContainer", true, false},
		{"after StartContainer", false, true},
		{"before StopPodSandbox", false, true},
	}
	if s.virtual || testenv.Size(t, false, true) {
		steps = append(steps, []step{
			{"before RunPodSandbox", true, false},
			{"after RunPodSandbox", true, false},
			{"before StartContainer", false, false},
			{"before ContainerUsage", false, true},
			{"after StopPodSandbox", false, true},
			{"after RemovePodSandbox", false, true},
		}...)
	}
	for i, step := range steps {
		for _, outlives := range []bool{true, false} {
			name, spec := fmt.Sprint("j", i, "-", outlives), s.script("echo one; echo two; exit 3")
			spec.Container.Outlives = outlives
			s.start(step.name)
			s.submit(name, spec)
			s.awaitDeath()
			s.start("")
			status := s.await(name, agent.UnitStatus.Ended)
			about := fmt.Sprintf("killed %s, outlives: %t, %+v", step.name, outlives, status.LastStop())
			require.EqualValues(t, 3, status.ExitCode, about)
			log := s.awaitLog(name, "")
			if outlives || !step.repeats {
				require.Equal(t, "one\ntwo\n", log, about)
			} else {
				require.True(t, strings.HasSuffix(log, "one\ntwo\n"), about)
			}
			if outlives {
				require.Equal(t, step.claims, status.Starts == 2, about)
			}
			s.awaitNoSandboxes()
			s.stop()
		}
	}
}

func testKilledWhileStopping(t *testing.T, s *site) {
	for i, step := range []string{"before StopContainer", "after StopContainer"} {
		for _, outlives := range []bool{true, false} {
			name, spec := fmt.Sprint("j", i, "-", outlives), s.script(ticks)
			spec.Container.Outlives, spec.Needs.Policy.GraceSeconds = outlives, 60
			s.start(step)
			s.submit(name, spec)
			s.awaitLog(name, "tick 1\n")
			s.cancel(name)
			s.awaitDeath()
			s.start("")
			// A unit that has exited with 0 before the agent learns of the request again has succeeded.
			status := s.await(name, agent.UnitStatus.Ended)
			require.Contains(t, []agent.Phase{agent.Canceled, agent.Succeeded}, status.Phase, step)
			require.EqualValues(t, 1, status.Starts)
			if outlives {
				requireTicks(t, s.awaitLog(name, ""))
			}
			s.awaitNoSandboxes()
			s.stop()
		}
	}
}
