package process_test

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// agent is the test binary run as an agent.
type agent struct {
	t   *testing.T
	cmd *exec.Cmd
	out *bufio.Scanner
}

func startAgent(t *testing.T, root string) *agent {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), agentEnv+"="+root)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	return &agent{t: t, cmd: cmd, out: bufio.NewScanner(out)}
}

// next returns the ids of the pod that it has made next, and of its container.
func (a *agent) next() (pod, container string) {
	a.t.Helper()
	require.True(a.t, a.out.Scan(), "the agent ended")
	pod, container, ok := strings.Cut(a.out.Text(), " ")
	require.True(a.t, ok && pod != "" && container != "", "the agent says %q", a.out.Text())
	return pod, container
}

func (a *agent) kill() {
	require.NoError(a.t, a.cmd.Process.Kill())
	a.cmd.Wait()
}

// supervisors counts the supervisors that live for a root.
func supervisors(root string) (n int) {
	variable := regexp.MustCompile("KEELSON_SUPERVISOR=" + regexp.QuoteMeta(root) + "[/\x00]")
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		env, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "environ"))
		if err == nil && variable.Match(env) {
			n++
		}
	}
	return n
}

func exists(pid string) bool {
	n, err := strconv.Atoi(pid)
	return err == nil && syscall.Kill(n, 0) == nil
}

// An agent that was killed comes back to the pods it left: same processes, same addresses, everything still works.
func TestRecovery(t *testing.T) {
	root := filepath.Join(t.TempDir(), strings.Repeat("long-name-", 12)) // longer than a socket address
	a := startAgent(t, root)
	pods := map[string]string{}
	for range 3 {
		pod, container := a.next()
		pods[pod] = container
	}
	a.kill()

	r := open(t, process.Config{Root: root})
	list, err := r.ListPodSandbox(t.Context(), nil)
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(list), 3)
	addresses := map[string]bool{}
	for pod, id := range pods {
		p := &pod2{t, r, pod}
		status, info := p.status(id)
		require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, status.State)
		require.True(t, exists(info["pid"]))
		start, err := os.ReadFile("/proc/" + info["pid"] + "/stat")
		require.NoError(t, err)
		require.Contains(t, string(start), " "+info["startTime"]+" ", "the same process as at the start")
		addresses[p.address()] = true
		out, _, err := r.ExecSync(t.Context(), id, []string{"echo", "here"}, 0)
		require.NoError(t, err)
		require.Equal(t, "here\n", string(out))
	}
	require.Len(t, addresses, 3)
	fresh := newPod(t, r, "fresh")
	require.NotContains(t, addresses, (&pod2{t, r, fresh.id}).address(), "addresses of recovered pods are taken")
	_, err = r.RunPodSandbox(t.Context(), podConfig("pod0"), "")
	require.ErrorContains(t, err, "exists")

	for pod, id := range pods {
		_, info := (&pod2{t, r, pod}).status(id)
		require.NoError(t, r.StopContainer(t.Context(), id, 30))
		status, _ := (&pod2{t, r, pod}).status(id)
		require.Equal(t, runtimeapi.ContainerState_CONTAINER_EXITED, status.State)
		require.False(t, exists(info["pid"]))
		require.NoError(t, r.RemovePodSandbox(t.Context(), pod))
	}
}

// A directory that was moved while its pods ran, after the agent was killed, is as good as before: what the supervisors write, and where
// new containers log, is where the directory is now.
func TestMovedRoot(t *testing.T) {
	dir := t.TempDir()
	a := startAgent(t, filepath.Join(dir, "old"))
	id, container := a.next()
	a.kill()
	require.NoError(t, os.Rename(filepath.Join(dir, "old"), filepath.Join(dir, "new")))

	r := open(t, process.Config{Root: filepath.Join(dir, "new")})
	out, _, err := r.ExecSync(t.Context(), container, []string{"echo", "here"}, 0)
	require.NoError(t, err)
	require.Equal(t, "here\n", string(out))
	moved := podConfig("pod0")
	moved.LogDirectory = filepath.Join(dir, "logs")
	second, err := r.CreateContainer(t.Context(), id, containerConfig("second", "echo", "hello"), moved)
	require.NoError(t, err)
	require.NoError(t, r.StartContainer(t.Context(), second))
	p := &pod{T: t, r: r, id: id, logs: moved.LogDirectory}
	require.Zero(t, p.exit(second).ExitCode)
	require.Contains(t, p.log("second"), "hello")

	sandboxes, err := r.ListPodSandbox(t.Context(), nil)
	require.NoError(t, err)
	for _, s := range sandboxes {
		require.NoError(t, r.StopPodSandbox(t.Context(), s.Id))
		require.NoError(t, r.RemovePodSandbox(t.Context(), s.Id))
	}
	require.Zero(t, supervisors(filepath.Join(dir, "old")))
	require.NoDirExists(t, filepath.Join(dir, "old"))
}

// pod2 is a pod that somebody else has made.
type pod2 struct {
	t  *testing.T
	r  *process.Runtime
	id string
}

func (p *pod2) status(id string) (*runtimeapi.ContainerStatus, map[string]string) {
	return (&pod{T: p.t, r: p.r}).status(id)
}

func (p *pod2) address() string {
	answer, err := p.r.PodSandboxStatus(p.t.Context(), p.id, false)
	require.NoError(p.t, err)
	return answer.Status.Network.Ip
}

// Wherever between two steps the agent dies: each supervisor that lives belongs to a sandbox that the next agent
// knows, and no sandbox has two.
func TestKilledAnywhere(t *testing.T) {
	root := filepath.Join(t.TempDir(), "root")
	for round := range 6 {
		a := startAgent(t, root)
		for range round % 3 {
			a.next()
		}
		a.kill()
		r, err := process.New(process.Config{Root: root})
		require.NoError(t, err)
		list, err := r.ListPodSandbox(t.Context(), nil)
		require.NoError(t, err)
		ready := 0
		for _, pod := range list {
			if pod.State == runtimeapi.PodSandboxState_SANDBOX_READY {
				ready++
			}
		}
		require.Equal(t, supervisors(root), ready)
		for _, pod := range list {
			require.NoError(t, r.RemovePodSandbox(t.Context(), pod.Id))
		}
		require.Zero(t, supervisors(root))
		require.NoError(t, r.Close(t.Context()))
	}
}

// What the last agent did not get to say is not a pod; what it said but did not do is one that is not ready.
func TestHalfMade(t *testing.T) {
	root := filepath.Join(t.TempDir(), "root")
	r := open(t, process.Config{Root: root})
	p := newPod(t, r, "one")
	record, err := os.ReadFile(filepath.Join(root, "pods", p.id, "sandbox.json"))
	require.NoError(t, err)
	require.NoError(t, r.RemovePodSandbox(t.Context(), p.id))
	require.NoError(t, r.Close(t.Context()))

	require.NoError(t, os.MkdirAll(filepath.Join(root, "pods", "unsaid"), 0o700))
	require.NoError(t, os.MkdirAll(filepath.Join(root, "pods", p.id), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(root, "pods", p.id, "sandbox.json"), record, 0o600))
	r = open(t, process.Config{Root: root})
	list, err := r.ListPodSandbox(t.Context(), nil)
	require.NoError(t, err)
	require.Len(t, list, 1)
	require.Equal(t, runtimeapi.PodSandboxState_SANDBOX_NOTREADY, list[0].State)
	require.NoDirExists(t, filepath.Join(root, "pods", "unsaid"))
	_, err = r.CreateContainer(t.Context(), p.id, containerConfig("c", "true"), nil)
	require.ErrorContains(t, err, "not ready")
}

// A supervisor that is killed takes its containers along, and the runtime says so.
func TestSupervisorKilled(t *testing.T) {
	for name, config := range map[string]process.Config{"namespaces": {}, "no pid namespace": {}, "no namespaces": {NoNamespaces: true}} {
		t.Run(name, func(t *testing.T) {
			r := open(t, config)
			if name == "no pid namespace" {
				process.WithoutPID(r)
			}
			p := newPod(t, r, "one")
			id := p.start(containerConfig("c", "sleep", "1000"))
			_, container := p.status(id)
			answer, err := r.PodSandboxStatus(t.Context(), p.id, true)
			require.NoError(t, err)
			pid, err := strconv.Atoi(answer.Info["pid"])
			require.NoError(t, err)
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
			status := p.exit(id)
			require.EqualValues(t, 137, status.ExitCode)
			require.Contains(t, status.Message, "supervisor")
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for exists(container["pid"]) { // without namespaces its new parent may not have collected it yet
				stat, err := os.ReadFile("/proc/" + container["pid"] + "/stat")
				if err != nil || strings.Contains(string(stat), ") Z ") {
					break
				}
				<-tick.C
			}
			until(t, r, func() bool {
				answer, err := r.PodSandboxStatus(t.Context(), p.id, false)
				require.NoError(t, err)
				return answer.Status.State == runtimeapi.PodSandboxState_SANDBOX_NOTREADY
			})
			require.NoError(t, r.StopPodSandbox(t.Context(), p.id))
			require.NoError(t, r.RemoveContainer(t.Context(), id))
			list, err := r.ListContainers(t.Context(), nil)
			require.NoError(t, err)
			require.Empty(t, list)
		})
	}
}

// A container's descendants end with its main process, also those that have left its session.
func TestDescendants(t *testing.T) {
	for _, name := range []string{"supervised", "no pid namespace", "no namespaces", "in process"} {
		t.Run(name, func(t *testing.T) {
			r := open(t, modes[name])
			if name == "no pid namespace" {
				process.WithoutPID(r)
			}
			p := newPod(t, r, "one")
			mark := "31415" + strconv.Itoa(os.Getpid())
			other := p.start(containerConfig("other", "sleep", "1000"))
			id := p.start(containerConfig("c", "sh", "-c", "(setsid sleep "+mark+" &); sleep "+mark+" & exit 4"))
			require.EqualValues(t, 4, p.exit(id).ExitCode)
			require.Empty(t, commands(mark))
			status, _ := p.status(other)
			require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, status.State)

			id = p.start(containerConfig("d", "sh", "-c", "trap '' TERM; (trap '' TERM; setsid sleep "+mark+" &); echo ready; while :; do sleep "+mark+"; done"))
			require.NoError(t, r.StopContainer(t.Context(), id, 0))
			require.Empty(t, commands(mark))
		})
	}
}

// commands finds living processes by an argument.
func commands(argument string) (out []string) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		line, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "cmdline"))
		if err == nil && strings.Contains(string(line), "\x00"+argument+"\x00") && !strings.HasPrefix(string(line), "sh\x00") {
			out = append(out, entry.Name()+": "+strings.ReplaceAll(string(line), "\x00", " "))
		}
	}
	return out
}

// A damaged file costs at most its own sandbox, and leaves no process of that sandbox behind.
func TestDamagedFiles(t *testing.T) {
	for name, c := range map[string]struct {
		file, content string
		rebooted      bool // the supervisor is gone
		kept          bool
	}{
		"empty record":                   {file: "sandbox.json"},
		"empty record after a reboot":    {file: "sandbox.json", rebooted: true},
		"record of an unknown version":   {file: "sandbox.json", content: `{"version":99}`},
		"record without an address":      {file: "sandbox.json", content: `{"version":1}`, rebooted: true},
		"empty state":                    {file: "state.json", kept: true},
		"zeroed state after a reboot":    {file: "state.json", content: "\x00\x00", rebooted: true, kept: true},
		"empty list of images":           {file: "../../images.json", kept: true},
		"file among sandbox directories": {file: "../stray", kept: true},
	} {
		t.Run(name, func(t *testing.T) {
			root := filepath.Join(t.TempDir(), "root")
			r := open(t, process.Config{Root: root})
			damaged, other := newPod(t, r, "damaged"), newPod(t, r, "other")
			_, info := damaged.status(damaged.start(containerConfig("c", "sleep", "1000")))
			healthy := other.start(containerConfig("c", "sleep", "1000"))
			if c.rebooted {
				killSupervisor(t, r, damaged.id)
			}
			require.NoError(t, r.Close(t.Context()))
			require.NoError(t, os.WriteFile(filepath.Join(root, "pods", damaged.id, c.file), []byte(c.content), 0o600))

			r = open(t, process.Config{Root: root})
			status, _ := (&pod2{t, r, other.id}).status(healthy)
			require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, status.State)
			answer, err := r.PodSandboxStatus(t.Context(), damaged.id, false)
			if c.kept {
				require.NoError(t, err)
				require.Equal(t, !c.rebooted, answer.Status.State == runtimeapi.PodSandboxState_SANDBOX_READY)
				return
			}
			require.ErrorContains(t, err, "not found")
			require.NoDirExists(t, filepath.Join(root, "pods", damaged.id))
			require.Equal(t, 1, supervisors(root))
			require.True(t, c.rebooted || !exists(info["pid"]), "the container of the discarded sandbox is still running")
			newPod(t, r, "damaged")
		})
	}
}

func supervisorPID(t *testing.T, r *process.Runtime, id string) int {
	answer, err := r.PodSandboxStatus(t.Context(), id, true)
	require.NoError(t, err)
	pid, err := strconv.Atoi(answer.Info["pid"])
	require.NoError(t, err)
	return pid
}

func killSupervisor(t *testing.T, r *process.Runtime, id string) {
	require.NoError(t, syscall.Kill(supervisorPID(t, r, id), syscall.SIGKILL))
	until(t, r, func() bool {
		answer, err := r.PodSandboxStatus(t.Context(), id, false)
		require.NoError(t, err)
		return answer.Status.State == runtimeapi.PodSandboxState_SANDBOX_NOTREADY
	})
}

// A supervisor that hangs does not keep the runtime from starting, and keeps its pod.
func TestSupervisorAnswersLate(t *testing.T) {
	root := filepath.Join(t.TempDir(), "root")
	r := open(t, process.Config{Root: root})
	p := newPod(t, r, "one")
	id := p.start(containerConfig("c", "sleep", "1000"))
	pid := supervisorPID(t, r, p.id)
	require.NoError(t, r.Close(t.Context()))
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	r = open(t, process.Config{Root: root})
	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))
	status, _ := (&pod2{t, r, p.id}).status(id)
	require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, status.State)
	require.Eventually(t, func() bool { return r.StopContainer(t.Context(), id, 0) == nil }, time.Minute, 10*time.Millisecond)
}

// After a reboot, an unrelated process may have the PID and the start time that a record names.
func TestRecordsOfAnEarlierBoot(t *testing.T) {
	root := filepath.Join(t.TempDir(), "root")
	r := open(t, process.Config{Root: root})
	p := newPod(t, r, "one")
	killSupervisor(t, r, p.id)
	require.NoError(t, r.Close(t.Context()))

	unrelated := exec.Command("sleep", "1000")
	require.NoError(t, unrelated.Start())
	defer func() {
		_ = unrelated.Process.Kill()
		_ = unrelated.Wait()
	}()
	pid := strconv.Itoa(unrelated.Process.Pid)
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	require.NoError(t, err)
	same := `{"pid":` + pid + `,"start":` + strings.Fields(string(stat))[21] + `,"boot":"earlier"}`
	state := `{"version":1,"revision":3,"supervisor":` + same + `,"containers":[{"id":"c","state":1,"process":` + same + `}]}`
	require.NoError(t, os.WriteFile(filepath.Join(root, "pods", p.id, "state.json"), []byte(state), 0o600))

	r = open(t, process.Config{Root: root})
	status, _ := (&pod2{t, r, p.id}).status("c")
	require.Equal(t, runtimeapi.ContainerState_CONTAINER_EXITED, status.State)
	require.NoError(t, unrelated.Process.Signal(syscall.SIGTERM))
	require.EqualError(t, unrelated.Wait(), "signal: terminated", "it was neither killed nor reaped")
}

func TestRemovalKeepsMountedData(t *testing.T) {
	root, data := filepath.Join(t.TempDir(), "root"), t.TempDir()
	r := open(t, process.Config{Root: root})
	p := newPod(t, r, "one")
	target := filepath.Join(root, "pods", p.id, "volume")
	require.NoError(t, errors.Join(os.Mkdir(target, 0o700), os.WriteFile(filepath.Join(data, "f"), nil, 0o600)))
	if err := syscall.Mount(data, target, "", syscall.MS_BIND, ""); err != nil {
		t.Skipf("bind mounts need root: %v", err)
	}
	defer func() { require.NoError(t, syscall.Unmount(target, 0)) }()
	require.ErrorContains(t, r.RemovePodSandbox(t.Context(), p.id), target+": it is a mount point")
	require.NoError(t, r.Close(t.Context()))
	r, err := process.New(process.Config{Root: root})
	require.NoError(t, err)
	require.NoError(t, r.Close(t.Context()))
	require.FileExists(t, filepath.Join(data, "f"))
}
