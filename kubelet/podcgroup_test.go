package kubelet

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestPodLimits(t *testing.T) {
	const init = `initContainers: [{name: s, restartPolicy: Always, resources: {limits: {cpu: 1, memory: 1Ki}}}, {name: i, resources: {limits: {cpu: 2, memory: 5Ki}}}], `
	for _, tc := range []struct {
		spec string
		want cgroupLimits
	}{
		{`{containers: [{name: a}]}`, cgroupLimits{shares: 2}},
		{`{containers: [{name: a, resources: {requests: {cpu: 500m}, limits: {cpu: 1, memory: 1Ki}}}, {name: b, resources: {requests: {cpu: 500m}, limits: {cpu: 500m, memory: 2Ki}}}]}`,
			cgroupLimits{shares: 1024, quota: 150000, memory: 3072}},
		{`{containers: [{name: a, resources: {limits: {cpu: 1, memory: 1Ki}}}, {name: b, resources: {limits: {memory: 1Ki}}}]}`, cgroupLimits{shares: 2, memory: 2048}},
		{`{resources: {requests: {cpu: 250m}, limits: {cpu: 500m, memory: 4Ki}}, containers: [{name: a, resources: {limits: {memory: 1Ki}}}, {name: b}]}`,
			cgroupLimits{shares: 256, quota: 50000, memory: 4096}},
		{`{overhead: {memory: 1Ki}, ` + init + `containers: [{name: a, resources: {limits: {cpu: 1, memory: 2Ki}}}]}`, cgroupLimits{shares: 3072, quota: 300000, memory: 7168}},
		{`{` + init + `containers: [{name: a}]}`, cgroupLimits{shares: 2}},
	} {
		tc.want.pids = 7
		require.Equal(t, tc.want, limitsOf(podWith(t, tc.spec), 7, driverCgroupfs), tc.spec)
	}
}

func TestSliceQuotaCoversRoundedContainers(t *testing.T) {
	const odd = `{name: a, resources: {limits: {cpu: 125m}}}`
	for spec, want := range map[string][2]int64{ // under cgroupfs and systemd
		`{containers: [` + odd + `]}`:                                 {12500, 13000},
		`{containers: [` + odd + `, ` + odd + `]}`:                    {25000, 26000},
		`{overhead: {cpu: 1m}, containers: [` + odd + `]}`:            {12600, 14000},
		`{resources: {limits: {cpu: 125m}}, containers: [{name: a}]}`: {12500, 13000},
		`{containers: [{name: a, resources: {limits: {cpu: 120m}}}]}`: {12000, 12000},
	} {
		pod := podWith(t, spec)
		require.Equal(t, want[1], limitsOf(pod, 0, driverSystemd).quota, spec)
		require.Equal(t, want[0], limitsOf(pod, 0, driverCgroupfs).quota, spec)
	}
}

// TestPodCgroupFiles uses directories with the files that the kernel would create.
func TestPodCgroupFiles(t *testing.T) {
	limits := cgroupLimits{shares: 1024, quota: 150000, memory: 4096, pids: 5}
	for name, tc := range map[string]struct {
		have       []string // from the start
		limits, no map[string]string
	}{
		"v2": {
			have: []string{"cgroup.controllers", "cgroup.subtree_control", "keelson/cgroup.subtree_control",
				"keelson/podu/cpu.weight", "keelson/podu/cpu.max", "keelson/podu/memory.max", "keelson/podu/pids.max"},
			limits: map[string]string{"cpu.weight": "39", "cpu.max": "150000 100000", "memory.max": "4096", "pids.max": "5"},
			no:     map[string]string{"cpu.weight": "1", "cpu.max": "max 100000", "memory.max": "max", "pids.max": "max"},
		},
		"v1": {
			have:   []string{"cpu/keelson/podu/cpu.shares", "cpu/keelson/podu/cpu.cfs_quota_us", "memory/keelson/podu/memory.limit_in_bytes", "pids/keelson/podu/pids.max"},
			limits: map[string]string{"cpu.shares": "1024", "cpu.cfs_quota_us": "150000", "memory.limit_in_bytes": "4096", "pids.max": "5"},
			no:     map[string]string{"cpu.shares": "2", "cpu.cfs_quota_us": "-1", "memory.limit_in_bytes": "-1", "pids.max": "max"},
		},
	} {
		root := t.TempDir()
		for _, file := range tc.have {
			require.NoError(t, os.MkdirAll(filepath.Join(root, filepath.Dir(file)), 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(root, file), nil, 0o600))
		}
		g := cgroup{root, driverCgroupfs, []string{"keelson", "podu"}}
		for _, step := range []struct {
			limits cgroupLimits
			want   map[string]string
		}{{limits, tc.limits}, {cgroupLimits{shares: 2}, tc.no}} {
			require.NoError(t, g.set(t.Context(), step.limits), name)
			for _, dir := range g.dirs() {
				for file, want := range step.want {
					if text, err := os.ReadFile(filepath.Join(dir, file)); err == nil {
						require.Equal(t, want, strings.TrimSpace(string(text))[:len(want)], "%s %s", name, file)
					}
				}
			}
		}
	}
	require.ErrorIs(t, (&cgroup{t.TempDir(), driverCgroupfs, []string{"u"}}).set(t.Context(), limits), os.ErrNotExist, "a machine without these controllers")
}

// needCgroups skips the test unless this process can create cgroups with limits of CPU and memory, in either version of the file system.
func needCgroups(t *testing.T) {
	const v1 = "test -w cpu/cpu.cfs_quota_us && test -w memory/memory.limit_in_bytes"
	const v2 = "test -w . && grep -w cpu cgroup.subtree_control | grep -w memory"
	testenv.Need(t, "writable cgroups", "sh", "-c", "cd /sys/fs/cgroup && { ("+v1+") || ("+v2+"); }")
}

// TestPodCgroups creates real cgroups on this machine.
func TestPodCgroups(t *testing.T) {
	needCgroups(t)
	g := cgroup{cgroupRoot, driverCgroupfs, []string{"keelson", "test-" + filepath.Base(filepath.Dir(t.TempDir()))}}
	limits := cgroupLimits{shares: 1024, quota: 150000, memory: 1 << 20}
	require.NoError(t, g.set(t.Context(), limits))
	defer func() {
		require.NoError(t, g.remove(context.Background()))
		require.Empty(t, g.dirs())
	}()
	require.Equal(t, "1048576", memoryLimit(t, &g))
	for _, dir := range g.dirs() {
		require.NoError(t, os.Mkdir(filepath.Join(dir, "left"), 0o755)) // by a runtime that was killed
	}
	require.NoError(t, g.set(t.Context(), cgroupLimits{shares: 2}))
	require.NotEqual(t, "1048576", memoryLimit(t, &g))
}

func memoryLimit(t *testing.T, g *cgroup) string {
	for _, dir := range g.dirs() {
		for _, file := range []string{"memory.max", "memory.limit_in_bytes"} {
			if text, err := os.ReadFile(filepath.Join(dir, file)); err == nil {
				return strings.TrimSpace(string(text))
			}
		}
	}
	t.Fatal("the cgroup has no limit of memory: ", g.dirs())
	return ""
}

// TestPodSlices has systemd create the cgroups. It needs root on a machine that was booted with systemd.
func TestPodSlices(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("systemd creates slices only for root")
	}
	const manager = "org.freedesktop.systemd1"
	out, err := exec.CommandContext(t.Context(), "busctl", "get-property", manager, "/org/freedesktop/systemd1", manager+".Manager", "ControlGroup").CombinedOutput()
	if err != nil {
		t.Skipf("no systemd: %v: %s", err, out)
	}
	// systemd has its own cgroup if it is not the machine's first process.
	root := filepath.Join(cgroupRoot, "memory", strings.Trim(strings.TrimSpace(string(out))[len("s "):], `"`))
	if _, err := os.Stat(root); err != nil {
		root = cgroupRoot
	}
	g := cgroup{root, driverSystemd, []string{"keelson", "test-" + filepath.Base(filepath.Dir(t.TempDir()))}}
	require.NoError(t, g.set(t.Context(), cgroupLimits{shares: 1024, quota: 150000, memory: 1 << 20, pids: 9}))
	require.Eventually(t, func() bool { return len(g.dirs()) > 0 }, time.Minute, 10*time.Millisecond)
	require.Equal(t, "1048576", memoryLimit(t, &g))
	require.NoError(t, g.set(t.Context(), cgroupLimits{shares: 2, memory: 2 << 20}))
	require.Eventually(t, func() bool { return memoryLimit(t, &g) == "2097152" }, time.Minute, 10*time.Millisecond)
	require.NoError(t, g.remove(context.Background()))
	require.Eventually(t, func() bool { return len(g.dirs()) == 0 }, time.Minute, 10*time.Millisecond)
}

func TestCgroupPaths(t *testing.T) {
	k := &Kubelet{config: Config{NodeName: "rack-1.example"}}
	require.NoError(t, k.configureCgroups(nil))
	k.cgroups.root = t.TempDir()
	pod := podWith(t, `containers: [{name: a}]`)
	pod.UID, pod.Status.QOSClass = "1-2", "Burstable"
	require.Equal(t, "/keelson_rack-1.example/burstable/pod1-2", k.podCgroup(pod, driverCgroupfs).path())
	require.Equal(t, "/keelson_rack_1.example.slice/keelson_rack_1.example-burstable.slice/keelson_rack_1.example-burstable-pod1_2.slice", k.podCgroup(pod, driverSystemd).path())
	require.NoError(t, os.MkdirAll(filepath.Join(k.cgroups.root, "keelson.slice", "keelson-pod1_2.slice"), 0o700))
	require.Equal(t, "/keelson.slice/keelson-pod1_2.slice", k.podCgroup(pod, driverSystemd).path(), "where an earlier release put it")

	names := map[string]bool{}
	for _, last := range []string{"a", "b"} {
		k.config.NodeName = strings.Repeat("n", 252) + last
		require.NoError(t, k.configureCgroups(nil))
		require.Len(t, k.cgroups.name, maxCgroupName)
		names[k.cgroups.name] = true
	}
	require.Len(t, names, 2)
}

// PretendCgroups makes the kubelet use a directory other than /sys/fs/cgroup.
func (k *Kubelet) PretendCgroups(root string) { k.cgroups.root = root }

func TestACgroupKeepsItsMemoryLimitWhileItUsesMore(t *testing.T) {
	g := cgroup{t.TempDir(), driverCgroupfs, []string{"g"}}
	require.NoError(t, os.Mkdir(filepath.Join(g.root, "g"), 0o700))
	for file, text := range map[string]string{
		"cgroup.controllers": "", "g/cpu.weight": "", "g/memory.max": "max", "g/memory.current": "9000\n", "g/memory.stat": "anon 4000\ninactive_file 4000\nactive_file 1000\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(g.root, file), []byte(text), 0o600))
	}
	require.EqualValues(t, 5000, g.workingSet())
	require.ErrorIs(t, g.set(t.Context(), cgroupLimits{shares: 2, memory: 4999}), errBelowUsage)
	require.Equal(t, "max", memoryLimit(t, &g))
	require.NoError(t, g.set(t.Context(), cgroupLimits{shares: 2, memory: 6000}))
	require.Equal(t, "6000", memoryLimit(t, &g))
}
