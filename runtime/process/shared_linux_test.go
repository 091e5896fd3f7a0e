package process_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/host/confinement"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// needSharing skips unless pods get PID namespaces, and the kernel is recent enough.
func needSharing(t *testing.T) {
	t.Helper()
	r := open(t, process.Config{})
	needNamespaces(t, r)
	answer, err := r.Status(t.Context(), true)
	require.NoError(t, err)
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	require.NoError(t, err)
	var major, minor int
	_, err = fmt.Sscanf(string(release), "%d.%d", &major, &minor)
	require.NoError(t, err)
	if !strings.Contains(answer.Info["isolation"], "pid") || major*100+minor < 508 {
		t.Skip("needs PID namespaces and Linux 5.8")
	}
}

func (p *pod) supervisor() int { return supervisorPID(p.T, p.r, p.id) }

// asUnits runs every sandbox as that of a unit.
type asUnits struct{ *process.Runtime }

func (r asUnits) RunPodSandbox(ctx context.Context, config *runtimeapi.PodSandboxConfig, handler string) (string, error) {
	if config.GetAnnotations() != nil {
		config.Annotations[confinement.UnitAnnotation] = "true"
	}
	return r.Runtime.RunPodSandbox(ctx, config, handler)
}

func TestSuiteOfUnits(t *testing.T) {
	runtimetest.Run(t, func(t *testing.T) kruntime.Runtime { return asUnits{open(t, process.Config{})} })
}

func TestSharedSupervisorKeepsUnitsApart(t *testing.T) {
	needSharing(t)
	r := open(t, process.Config{})
	a, first := unit{Script: "exec sleep 1001"}.start(t, r)
	b, second := unit{Script: "exec sleep 1002"}.start(t, r)
	require.Equal(t, a.supervisor(), b.supervisor())
	alone := newPod(t, r, "pod")
	require.NotEqual(t, a.supervisor(), alone.supervisor())
	for _, kind := range []string{"pid", "mnt", "uts"} {
		link := "/proc/self/ns/" + kind
		require.NotEqual(t, a.exec(first, "readlink", link), b.exec(second, "readlink", link))
	}
	visible := a.exec(first, "sh", "-c", "cat /proc/[0-9]*/cmdline")
	require.Contains(t, visible, "1001")
	require.NotContains(t, visible, "1002")
	require.Equal(t, a.exec(first, "printenv", "HOSTNAME"), a.exec(first, "uname", "-n"))
	inherited := alone.exec(alone.start(containerConfig("c", "sleep", "1000")), "ls", "/proc/self/fd")
	require.Equal(t, inherited, a.exec(first, "ls", "/proc/self/fd"), "it has descriptors of the shared supervisor")
	if os.Geteuid() != 0 {
		require.Contains(t, a.exec(first, "cat", "/proc/self/status"), "CapEff:\t0000000000000000")
	}

	volume := t.TempDir()
	config := containerConfig("mounts", "sh", "-c", "touch /keelson-test/file && test -e /proc/$$ && ! touch "+volume+"/other")
	config.Mounts = []*runtimeapi.Mount{mountOf(volume, "/keelson-test")}
	config.Linux = &runtimeapi.LinuxContainerConfig{SecurityContext: &runtimeapi.LinuxContainerSecurityContext{ReadonlyRootfs: true}}
	require.Zero(t, a.exit(a.start(config)).ExitCode)
	require.FileExists(t, filepath.Join(volume, "file"))
	b.exec(second, "test", "!", "-e", "/keelson-test")
}

func TestSharedInitProcess(t *testing.T) {
	needSharing(t)
	p, id := unit{Script: "exec sleep 1000"}.start(t, open(t, process.Config{}))
	require.Equal(t, "keelson-init\x00", p.exec(id, "cat", "/proc/1/cmdline"))
	p.exec(id, "sh", "-c", "for signal in TERM INT QUIT HUP; do kill -$signal 1; done")
	p.exec(id, "sh", "-c", "orphan=$(sleep 0.05 & echo $!); while test -e /proc/$orphan; do sleep 0.02; done")
	if os.Geteuid() == 0 {
		p.exec(id, "sh", "-c", "echo ready >/proc/1/fd/1")
		p.awaitReady()
		if !testenv.RaceDetector() { // its memory is outside Go's heap, so disablethp does not apply
			// Nor does it to the first anonymous mapping, which holds the variables. The binary's layout decides about that one.
			_, fromVariables, _ := strings.Cut(p.exec(id, "cat", "/proc/1/smaps"), " 00:00 0")
			_, others, found := strings.Cut(fromVariables, "VmFlags")
			require.True(t, found)
			require.NotRegexp(t, `AnonHugePages: +[1-9]`, others)
		}
	}
	_, _, err := p.r.ExecSync(t.Context(), id, []string{"sh", "-c", "sleep 1000; true"}, 200*time.Millisecond)
	require.Error(t, err)
	eventually(t, "only the command to be killed", func() bool { return processesOf(id) == 1 })
}

func TestSharedSupervisorIsLost(t *testing.T) {
	needSharing(t)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		r := open(t, process.Config{StopGrace: time.Millisecond})
		a, first := unit{Script: stubborn}.start(t, r)
		b, second := unit{Script: stubborn, Tethered: true}.start(t, r)
		a.awaitReady()
		b.awaitReady()
		require.NoError(t, syscall.Kill(a.supervisor(), signal))
		for id, p := range map[string]*pod{first: a, second: b} {
			require.EqualValues(t, 137, p.exit(id).ExitCode)
			require.Zero(t, processesOf(id))
		}
		next, id := unit{Script: "exit 7"}.start(t, r)
		require.EqualValues(t, 7, next.exit(id).ExitCode)
		require.NotEqual(t, a.supervisor(), next.supervisor())
	}
}

func TestSharedSupervisorOutlivesTheAgent(t *testing.T) {
	needSharing(t)
	u := unit{Script: stubborn}
	a, p, id := u.startInAgent(t)
	a.kill()
	moved := u.Config.Root + "-moved"
	require.NoError(t, os.Rename(u.Config.Root, moved))
	p.r = open(t, process.Config{Root: moved})
	require.Equal(t, "here\n", p.exec(id, "echo", "here"))
	require.Zero(t, p.exit(p.start(containerConfig("second", "true"))).ExitCode)
	require.Equal(t, 1, supervisors(u.Config.Root))
	require.NoError(t, p.r.StopContainer(t.Context(), id, 0))
	require.NoError(t, p.r.RemovePodSandbox(t.Context(), p.id))
	eventually(t, "the supervisor to exit", func() bool { return supervisors(u.Config.Root) == 0 })
}

func TestSharedSupervisorSurvivesACorruptSandbox(t *testing.T) {
	config := process.Config{Root: t.TempDir()}
	r := open(t, config)
	corrupt, lost := unit{Script: "exec sleep 1000"}.start(t, r)
	p, kept := unit{Script: "exec sleep 1000"}.start(t, r)
	require.NoError(t, r.Close(t.Context()))
	require.NoError(t, os.Truncate(filepath.Join(config.Root, "pods", corrupt.id, "sandbox.json"), 0))
	p.r = open(t, config)
	require.Zero(t, processesOf(lost))
	p.exec(kept, "true")
}

func TestSharedSupervisorLeaksNothing(t *testing.T) {
	needSharing(t)
	r := open(t, process.Config{})
	round := func() int {
		p, id := unit{Script: "sleep 1000", Tethered: true}.start(t, r)
		p.exec(id, "true")
		broken, err := r.CreateContainer(t.Context(), p.id, containerConfig("broken", "/no/such/command"), nil)
		require.NoError(t, err)
		require.Error(t, r.StartContainer(t.Context(), broken))
		pid := p.supervisor()
		require.NoError(t, r.RemovePodSandbox(t.Context(), p.id))
		require.Empty(t, children(pid))
		descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		require.NoError(t, err)
		return len(descriptors)
	}
	first := round()
	require.Equal(t, first, round())
}

func TestSharedSupervisorIsFull(t *testing.T) {
	needSharing(t)
	r := open(t, process.Config{})
	sandboxes := map[int]int{}
	for range 66 {
		id, _, err := unit{}.create(t.Context(), r)
		require.NoError(t, err)
		sandboxes[supervisorPID(t, r, id)]++
	}
	require.ElementsMatch(t, []int{64, 2}, slices.Collect(maps.Values(sandboxes)))
}

func TestUnitSeesLaterMounts(t *testing.T) {
	r, dir := open(t, process.Config{}), t.TempDir()
	unit{Script: "true"}.start(t, r)
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Skipf("mounts need root: %v", err)
	}
	defer func() { require.NoError(t, syscall.Unmount(dir, 0)) }()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	p, id := unit{Script: "test -e " + dir + "/file"}.start(t, r)
	require.Zero(t, p.exit(id).ExitCode)
}

// A child shares the supervisor's memory until execve, and may reach its limit before that.
func TestLimitsSpareOtherUnits(t *testing.T) {
	testenv.NeedCgroups(t)
	r := open(t, process.Config{})
	p, kept := unit{Script: "exec sleep 1000"}.start(t, r)
	for limit := int64(4 << 10); limit <= 1<<20; limit *= 2 {
		_, id, err := unit{Script: allocate(8), Limits: &resources{MemoryLimitInBytes: limit}}.create(t.Context(), r)
		require.NoError(t, err)
		_ = r.StartContainer(t.Context(), id) // it may fail already
		require.NotZero(t, p.exit(id).ExitCode)
		p.exec(kept, "true")
	}
}

func TestUnitStartsWithoutASharedSupervisor(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(root, "supervisor.log"), 0o700))
	p, id := unit{Script: "exit 7"}.start(t, open(t, process.Config{Root: root}))
	require.EqualValues(t, 7, p.exit(id).ExitCode)
}

func TestUnitMayAskForAParentDeathSignal(t *testing.T) {
	testenv.Need(t, "setpriv", "setpriv", "--pdeathsig", "KILL", "true")
	p, id := unit{Script: "exec sleep 1000"}.start(t, open(t, process.Config{}))
	for range 50 {
		p.exec(id, "setpriv", "--pdeathsig", "KILL", "sleep", "0.02")
	}
}
