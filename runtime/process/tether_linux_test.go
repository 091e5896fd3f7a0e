package process_test

import (
	"bufio"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/runtime/process"
)

// stubborn ignores SIGTERM, and has a child in another session.
const stubborn = `trap '' TERM; setsid sh -c 'echo ready; exec sleep 1000' & sleep 1000`

// startInAgent runs the unit in an agent of its own, and returns once the script has printed "ready".
func (u *unit) startInAgent(t *testing.T) (a *agent, p *pod, id string) {
	t.Helper()
	u.Config.Root, u.Logs = filepath.Join(t.TempDir(), "root"), t.TempDir()
	encoded, err := json.Marshal(u)
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe")
	cmd.Env, cmd.Stderr = append(os.Environ(), unitAgentEnv+"="+string(encoded)), os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	a = &agent{t: t, cmd: cmd, out: bufio.NewScanner(out)}
	sandbox, id := a.next()
	p = &pod{T: t, id: sandbox, logs: u.Logs}
	p.awaitReady()
	return a, p, id
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "waited in vain for %s", what)
	}
}

func (p *pod) awaitReady() {
	p.Helper()
	eventually(p.T, "ready in the log", func() bool { return strings.Contains(p.log("c"), "ready") })
}

// processesOf counts the living processes of a container.
func processesOf(id string) (n int) {
	files, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, file := range files {
		if env, _ := os.ReadFile(file); strings.Contains(string(env), "KEELSON_CONTAINER="+id) {
			n++
		}
	}
	return n
}

func TestTetherOfAKilledAgent(t *testing.T) {
	for _, mode := range []string{"supervised", "no namespaces"} {
		t.Run(mode, func(t *testing.T) {
			u := unit{Config: modes[mode], Script: stubborn, Tethered: true}
			u.Config.StopGrace = time.Hour
			a, p, id := u.startInAgent(t)
			require.Positive(t, processesOf(id))
			a.kill()
			eventually(t, "the supervisor to exit", func() bool { return supervisors(u.Config.Root) == 0 })
			require.Zero(t, processesOf(id))

			p.r = open(t, u.Config)
			status := p.exit(id)
			require.EqualValues(t, 137, status.ExitCode)
			require.Contains(t, status.Message, "its agent had stopped")
			sandbox, err := p.r.PodSandboxStatus(t.Context(), p.id, false)
			require.NoError(t, err)
			require.Equal(t, runtimeapi.PodSandboxState_SANDBOX_NOTREADY, sandbox.Status.State)
		})
	}
}

// Without a supervisor, only the main process dies with the agent. The next runtime kills the rest.
func TestTetherInProcess(t *testing.T) {
	u := unit{Config: modes["in process"], Script: stubborn, Tethered: true}
	a, _, id := u.startInAgent(t)
	a.kill()
	require.False(t, open(t, u.Config).Capabilities().Tethers)
	require.Zero(t, processesOf(id))
}

func TestTetherOfAClosedRuntime(t *testing.T) {
	for name, config := range modes {
		t.Run(name, func(t *testing.T) {
			config.Root, config.StopGrace = filepath.Join(t.TempDir(), "root"), time.Hour
			r := open(t, config)
			p, tethered := unit{Script: stubborn, Tethered: true}.start(t, r)
			_, free := unit{Script: "exec sleep 1000"}.start(t, r)
			p.awaitReady()
			outlives := r.Capabilities().Outlives
			require.NoError(t, r.Close(t.Context()))
			require.Zero(t, processesOf(tethered))
			require.Equal(t, outlives, processesOf(free) == 1)

			p.r = open(t, config)
			require.EqualValues(t, 137, p.exit(tethered).ExitCode)
		})
	}
}

// A shell that is killed has not waited for its child, whose usage is therefore not part of its own.
func TestUsageOfAKilledShell(t *testing.T) {
	p, id := unit{Script: "(while :; do :; done); true"}.start(t, open(t, process.Config{}))
	var running time.Duration
	eventually(t, "some CPU time", func() bool {
		running, _ = p.usage(id)
		return running >= 100*time.Millisecond
	})
	require.NoError(t, p.r.StopContainer(t.Context(), id, 0))
	cpu, memory := p.usage(id)
	require.GreaterOrEqual(t, cpu, running)
	require.Positive(t, memory)
}

func TestUsageIncludesGrandchildrenThatHaveExited(t *testing.T) {
	const tenTicks = `while read -r s </proc/self/stat; set -- $s; [ $((${14} + ${15})) -lt 10 ]; do :; done`
	p, id := unit{Script: "(for i in 1 2 3; do (" + tenTicks + "); done; sleep 1000); true"}.start(t, open(t, process.Config{}))
	eventually(t, "the CPU time of all three", func() bool {
		cpu, _ := p.usage(id)
		return cpu >= 250*time.Millisecond
	})
}

// The next runtime may connect to a supervisor that is still killing its containers, and that exits instead of responding.
func TestStopWhileTheSupervisorExits(t *testing.T) {
	stops := map[string]func(p *pod, id string) error{
		"StopPodSandbox":   func(p *pod, _ string) error { return p.r.StopPodSandbox(p.Context(), p.id) },
		"RemovePodSandbox": func(p *pod, _ string) error { return p.r.RemovePodSandbox(p.Context(), p.id) },
		"StopContainer":    func(p *pod, id string) error { return p.r.StopContainer(p.Context(), id, 3600) },
		"RemoveContainer":  func(p *pod, id string) error { return p.r.RemoveContainer(p.Context(), id) },
	}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			for range 20 { // the request must arrive within the supervisor's last milliseconds
				u := unit{Script: stubborn, Tethered: true}
				a, p, id := u.startInAgent(t)
				a.kill()
				p.r = open(t, u.Config)
				require.NoError(t, stop(p, id))
				require.Zero(t, processesOf(id))

				require.NoError(t, p.r.RemovePodSandbox(t.Context(), p.id))
				require.NoDirExists(t, filepath.Join(u.Config.Root, "pods", p.id))
			}
		})
	}
}
