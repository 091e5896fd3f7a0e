package process_test

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/host/cgroupinfo"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/runtime/process"
)

func processLimit(n int) map[string]string { return map[string]string{"pids.max": strconv.Itoa(n)} }

func allLimits() *resources {
	return &resources{CpuQuota: 100_000, CpuPeriod: 100_000, MemoryLimitInBytes: 32 << 20, Unified: processLimit(20)}
}

// cgroupsOf returns the directories of a container's cgroup.
func cgroupsOf(id string) (dirs []string) {
	_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "keelson-container-"+id {
			dirs = append(dirs, path)
		}
		return nil
	})
	return dirs
}

// cgroupFile returns the content of the first of the files that a container's cgroup has.
func cgroupFile(t *testing.T, id string, names ...string) string {
	for _, name := range names {
		for _, dir := range cgroupsOf(id) {
			if content, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
				return strings.TrimSpace(string(content))
			}
		}
	}
	t.Fatalf("the cgroup has none of %q", names)
	return ""
}

func withLimitsInEachMode(t *testing.T, test func(*testing.T, process.Config)) {
	testenv.NeedCgroups(t)
	for name, config := range modes {
		t.Run(name, func(t *testing.T) { test(t, config) })
	}
}

func TestLimitsCoverCommandsButNotTheSupervisor(t *testing.T) {
	withLimitsInEachMode(t, func(t *testing.T, config process.Config) {
		p, id := unit{Script: "cat /proc/self/cgroup; echo ready; sleep 1000", Limits: allLimits()}.start(t, open(t, config))
		p.awaitReady()
		dirs := cgroupsOf(id)
		require.NotEmpty(t, dirs)
		require.Equal(t, len(dirs), strings.Count(p.log("c"), id))
		require.Equal(t, len(dirs), strings.Count(p.exec(id, "cat", "/proc/self/cgroup"), id))
		require.Equal(t, "20", cgroupFile(t, id, "pids.max"))
		swap := cgroupFile(t, id, "memory.swap.max", "memory.memsw.limit_in_bytes", "memory.swappiness")
		require.Contains(t, []string{"0", fmt.Sprint(32 << 20)}, swap)

		sandbox, err := p.r.PodSandboxStatus(t.Context(), p.id, true)
		require.NoError(t, err)
		threads, _ := filepath.Glob("/proc/" + sandbox.Info["pid"] + "/task/*/cgroup")
		require.NotEmpty(t, threads)
		for _, thread := range threads {
			membership, _ := os.ReadFile(thread)
			require.NotContains(t, string(membership), id)
		}

		err = p.r.UpdateContainerResources(t.Context(), id, &runtimeapi.ContainerResources{Linux: &resources{MemoryLimitInBytes: 1 << 30}})
		require.Equal(t, codes.FailedPrecondition, status.Code(err), "%v", err)
		require.NoError(t, p.r.StopContainer(t.Context(), id, 30))
		require.Empty(t, cgroupsOf(id))
	})
}

func TestLimitsOfMemory(t *testing.T) {
	withLimitsInEachMode(t, func(t *testing.T, config process.Config) {
		r := open(t, config)
		for script, want := range map[string]string{
			"exec " + allocate(64):      "137 OOMKilled",
			allocate(64) + "; exit 2":   "2 OOMKilled",
			allocate(64) + "; exit 0":   "0 Completed",
			allocate(16) + "; exit 2":   "2 Error",
			allocate(16) + "; exit 137": "137 Error",
		} {
			p, id := unit{Script: script, Limits: &resources{MemoryLimitInBytes: 32 << 20}}.start(t, r)
			status := p.exit(id)
			require.Equal(t, want, fmt.Sprint(status.ExitCode, " ", status.Reason), script)
			cpu, memory := p.usage(id)
			require.Positive(t, cpu)
			require.InDelta(t, 25<<20, memory, 9<<20)
		}

		p, id := unit{Script: allocate(64) + "; echo ready; sleep 1000", Limits: allLimits()}.start(t, r)
		p.awaitReady()
		require.NoError(t, r.StopContainer(t.Context(), id, 0))
		require.Equal(t, "Error", p.exit(id).Reason, "it had survived the OOM kill")
	})
}

func TestLimitsOfProcesses(t *testing.T) {
	withLimitsInEachMode(t, func(t *testing.T, config process.Config) {
		r := open(t, config)
		p, id := unit{Script: "exec sleep 1000", Limits: &resources{Unified: processLimit(1)}}.start(t, r)
		_, _, err := r.ExecSync(t.Context(), id, []string{"true"}, 0)
		require.ErrorContains(t, err, syscall.EAGAIN.Error())
		require.Equal(t, "1", cgroupFile(t, id, "pids.max"))

		_, id = unit{Script: "exec sleep 1000", Limits: &resources{Unified: processLimit(2)}}.start(t, r)
		require.Equal(t, "fits\n", p.exec(id, "echo", "fits"))

		const forks = "for i in 1 2 3 4 5 6; do sleep 1000 & echo started $i; done"
		p, id = unit{Script: forks, Limits: &resources{Unified: processLimit(4)}}.start(t, r)
		require.NotZero(t, p.exit(id).ExitCode)
		require.Contains(t, p.log("c"), "started 2")
		require.NotContains(t, p.log("c"), "started 4")
		require.Zero(t, processesOf(id))
	})
}

func TestLimitsOfCPU(t *testing.T) {
	testenv.NeedCgroups(t)
	limits := &resources{CpuQuota: 2000, CpuPeriod: 50_000}
	p, id := unit{Script: "while :; do :; done", Limits: limits}.start(t, open(t, process.Config{}))
	require.Contains(t, []string{"2000 50000", "2000"}, cgroupFile(t, id, "cpu.max", "cpu.cfs_quota_us"))
	require.Contains(t, []string{"2000 50000", "50000"}, cgroupFile(t, id, "cpu.max", "cpu.cfs_period_us"))
	eventually(t, "throttling", func() bool {
		for _, dir := range cgroupsOf(id) {
			stat, _ := os.ReadFile(filepath.Join(dir, "cpu.stat"))
			if strings.Contains(string(stat), "nr_throttled") && !strings.Contains(string(stat), "nr_throttled 0") {
				return true
			}
		}
		return false
	})
	cpu, _ := p.usage(id)
	require.Positive(t, cpu)
}

func TestLimitsWhileNoAgentRuns(t *testing.T) {
	testenv.NeedCgroups(t)
	proceed := filepath.Join(t.TempDir(), "proceed")
	u := unit{Config: process.Config{}, Limits: allLimits()}
	u.Script = fmt.Sprintf("echo ready; until test -e %s; do sleep 0.05; done; %s || exit 9", proceed, allocate(64))
	a, p, id := u.startInAgent(t)
	a.kill()
	require.NotEmpty(t, cgroupsOf(id))
	require.NoError(t, os.WriteFile(proceed, nil, 0o600))
	eventually(t, "the removal of the cgroup", func() bool { return len(cgroupsOf(id)) == 0 })

	p.r = open(t, u.Config)
	require.Equal(t, "OOMKilled", p.exit(id).Reason)
	_, memory := p.usage(id)
	require.InDelta(t, 32<<20, memory, 2<<20)
}

func TestLimitsAfterACrashOfAgentAndSupervisor(t *testing.T) {
	withLimitsInEachMode(t, func(t *testing.T, config process.Config) {
		u := unit{Config: config, Script: stubborn, Limits: allLimits()}
		a, p, id := u.startInAgent(t)
		a.kill()
		if !config.InProcess {
			r := open(t, u.Config)
			sandbox, err := r.PodSandboxStatus(t.Context(), p.id, true)
			require.NoError(t, err)
			require.NoError(t, r.Close(t.Context()))
			supervisor, err := strconv.Atoi(sandbox.Info["pid"])
			require.NoError(t, err)
			require.NoError(t, syscall.Kill(supervisor, syscall.SIGKILL))
		}
		require.NotEmpty(t, cgroupsOf(id))

		p.r = open(t, u.Config)
		require.EqualValues(t, 137, p.exit(id).ExitCode)
		require.Empty(t, cgroupsOf(id))
		require.Zero(t, processesOf(id))
		cpu, _ := p.usage(id)
		require.Positive(t, cpu)
	})
}

func TestLimitsOfAContainerThatNeverRuns(t *testing.T) {
	testenv.NeedCgroups(t)
	r := open(t, process.Config{})
	for name, end := range map[string]func(sandbox, id string) error{
		"RemoveContainer": func(_, id string) error { return r.RemoveContainer(t.Context(), id) },
		"StopPodSandbox":  func(sandbox, _ string) error { return r.StopPodSandbox(t.Context(), sandbox) },
	} {
		sandbox, id, err := unit{Script: "true", Limits: allLimits()}.create(t.Context(), r)
		require.NoError(t, err)
		require.NotEmpty(t, cgroupsOf(id))
		require.NoError(t, end(sandbox, id))
		require.Empty(t, cgroupsOf(id), name)
	}

	config := containerConfig("c", "/no/such/command")
	config.Linux = &runtimeapi.LinuxContainerConfig{Resources: allLimits()}
	id, err := r.CreateContainer(t.Context(), newPod(t, r, "p").id, config, nil)
	require.NoError(t, err)
	require.ErrorContains(t, r.StartContainer(t.Context(), id), "no such file")
	require.Empty(t, cgroupsOf(id))
}

func limitedContainer(script string, limits *resources) *runtimeapi.ContainerConfig {
	config := containerConfig("c", "sh", "-c", script)
	config.Linux = &runtimeapi.LinuxContainerConfig{Resources: limits}
	return config
}

func TestLimitsOfAPod(t *testing.T) {
	withLimitsInEachMode(t, func(t *testing.T, config process.Config) {
		r := open(t, config)
		p := newPod(t, r, "greedy")
		require.Equal(t, "OOMKilled", p.exit(p.start(limitedContainer("exec "+allocate(64), allLimits()))).Reason)

		p = newPod(t, r, "resized")
		id := p.start(limitedContainer("exec sleep 1000", &resources{MemoryLimitInBytes: 32 << 20}))
		resize := func(to *resources) (unenforced string) {
			require.NoError(t, r.UpdateContainerResources(t.Context(), id, &runtimeapi.ContainerResources{Linux: to}))
			require.Equal(t, fmt.Sprint(to.MemoryLimitInBytes), cgroupFile(t, id, "memory.max", "memory.limit_in_bytes"))
			response, err := r.ContainerStatus(t.Context(), id, false)
			require.NoError(t, err)
			return response.Status.Annotations[cgroupinfo.UnenforcedAnnotation]
		}
		require.Empty(t, resize(&resources{MemoryLimitInBytes: 64 << 20}))
		require.Empty(t, resize(&resources{MemoryLimitInBytes: 16 << 20}))
		require.Contains(t, resize(allLimits()), "from its next start")
	})
}

func TestLimitsThatAreInvalid(t *testing.T) {
	r := open(t, process.Config{})
	for want, limits := range map[string]*resources{
		"want a positive number": {Unified: map[string]string{"pids.max": "many"}},
		"want at least 1000 µs":  {CpuQuota: 100},
	} {
		_, _, err := unit{Script: "true", Limits: limits}.create(t.Context(), r)
		require.Equal(t, codes.InvalidArgument, status.Code(err))
		require.ErrorContains(t, err, want)
	}
}

func TestLimitsWithoutPermission(t *testing.T) {
	if os.Geteuid() == 0 {
		cmd := exec.Command("/proc/self/exe", "-test.run=^TestLimitsWithoutPermission$")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		cmd.Env, cmd.Dir = []string{"PATH=" + os.Getenv("PATH")}, "/"
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	testenv.Need(t, "a cgroup of another user", "sh", "-c", `! test -w "/sys/fs/cgroup$(sed -n s/^0:://p /proc/self/cgroup)"`)
	r := open(t, process.Config{})
	_, _, err := unit{Script: "true", Limits: allLimits()}.create(t.Context(), r)
	require.Equal(t, codes.FailedPrecondition, status.Code(err))
	require.Regexp(t, "as root|Delegate=yes", err.Error())
	containers, err := r.ListContainers(t.Context(), nil)
	require.NoError(t, err)
	require.Empty(t, containers)

	p, id := unit{Script: "true"}.start(t, r)
	require.Equal(t, "Completed", p.exit(id).Reason)

	p = newPod(t, r, "pod")
	exited := p.exit(p.start(limitedContainer(allocate(64), allLimits())))
	require.Equal(t, "Completed", exited.Reason)
	require.Regexp(t, "as root|Delegate=yes", exited.Annotations[cgroupinfo.UnenforcedAnnotation])
}
