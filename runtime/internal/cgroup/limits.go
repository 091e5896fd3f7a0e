package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// ProcessesKey is the key of the process limit in LinuxContainerResources.Unified.
const ProcessesKey = "pids.max"

// The ranges that the kernel accepts. The times are in microseconds.
const (
	defaultPeriod = 100_000
	minCPUTime    = 1000
	maxPeriod     = 1_000_000
	maxProcesses  = 1 << 22 // PID_MAX_LIMIT
)

// Limits are the limits for all processes of a group together. Zero means no limit.
type Limits struct {
	CPUQuota  int64 `json:"cpuQuota,omitempty"`  // microseconds in each period
	CPUPeriod int64 `json:"cpuPeriod,omitempty"` // microseconds
	Memory    int64 `json:"memory,omitempty"`    // bytes
	Processes int64 `json:"processes,omitempty"` // threads count, too
}

// LimitsOf returns the limits of a container.
func LimitsOf(resources *runtimeapi.LinuxContainerResources) (Limits, error) {
	processes, err := ProcessLimit(resources)
	if err != nil {
		return Limits{}, err
	}
	l := Limits{Memory: max(resources.GetMemoryLimitInBytes(), 0), Processes: processes}
	if resources.GetCpuQuota() <= 0 {
		return l, nil
	}
	l.CPUQuota, l.CPUPeriod = resources.CpuQuota, cmp.Or(resources.CpuPeriod, defaultPeriod)
	if l.CPUQuota < minCPUTime || l.CPUPeriod < minCPUTime || l.CPUPeriod > maxPeriod {
		return Limits{}, fmt.Errorf("the CPU limit is %d µs in each %d µs: want at least %d µs, in a period of %d to %d µs",
			l.CPUQuota, l.CPUPeriod, minCPUTime, minCPUTime, maxPeriod)
	}
	return l, nil
}

// ProcessLimit returns the process limit of a container, or 0 if it has none.
func ProcessLimit(resources *runtimeapi.LinuxContainerResources) (int64, error) {
	text, ok := resources.GetUnified()[ProcessesKey]
	if !ok || text == "max" {
		return 0, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 1 {
		return 0, fmt.Errorf(`the process limit %s is %q: want a positive number, or "max"`, ProcessesKey, text)
	}
	return min(n, maxProcesses-1), nil
}

// controllers returns the controllers that enforce the limits.
func (l Limits) controllers() []string {
	var names []string
	if l.CPUQuota > 0 {
		names = append(names, cpu)
	}
	if l.Memory > 0 {
		names = append(names, memory)
	}
	if l.Processes > 0 {
		names = append(names, pids)
	}
	return names
}

// Resize changes the limits that a group was created with, and reports whether l has no others. Zero leaves a limit as it is, as in
// containerd. A nil Group has no limits.
func (g *Group) Resize(l Limits) (all bool, err error) {
	if g == nil {
		return l == Limits{}, nil
	}
	wanted := l
	if g.Limits.CPUQuota == 0 {
		l.CPUQuota, l.CPUPeriod = 0, 0
	}
	if g.Limits.Memory == 0 {
		l.Memory = 0
	}
	if g.Limits.Processes == 0 {
		l.Processes = 0
	}

	// Cgroup v1 rejects a memory limit above the one that includes swap, so that grows first.
	if dir, v1 := g.dir(memory); v1 && l.Memory > readNumber(dir, "memory.limit_in_bytes", "") {
		_ = writeNumber(dir, "memory.memsw.limit_in_bytes", l.Memory) // limitMemory repeats it
	}
	return l == wanted, errors.Join(g.limitCPU(l), g.limitMemory(l.Memory), g.limitProcesses(l.Processes))
}

func (g *Group) limitCPU(l Limits) error {
	if l.CPUQuota == 0 {
		return nil
	}
	dir, v1 := g.dir(cpu)
	if !v1 {
		return write(dir, "cpu.max", fmt.Sprint(l.CPUQuota, l.CPUPeriod))
	}
	if err := writeNumber(dir, "cpu.cfs_period_us", l.CPUPeriod); err != nil {
		return err
	}
	if err := writeNumber(dir, "cpu.cfs_quota_us", l.CPUQuota); err != nil {
		return fmt.Errorf("%w (cgroup v1 rejects a CPU limit above that of the parent)", err)
	}
	return nil
}

// limitMemory also keeps the processes out of swap. The files for that are missing if the kernel does not account for swap.
func (g *Group) limitMemory(bytes int64) error {
	if bytes == 0 {
		return nil
	}
	dir, v1 := g.dir(memory)
	if v1 {
		_ = write(dir, "memory.oom_control", "0") // a parent may have turned the OOM killer off; not every kernel has the file
		if err := writeNumber(dir, "memory.limit_in_bytes", bytes); err != nil {
			return err
		}
		if err := writeNumber(dir, "memory.memsw.limit_in_bytes", bytes); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return write(dir, "memory.swappiness", "0")
	}
	if err := writeNumber(dir, "memory.max", bytes); err != nil {
		return err
	}
	if err := write(dir, "memory.swap.max", "0"); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if swaps, _ := os.ReadFile("/proc/swaps"); strings.Count(string(swaps), "\n") > 1 { // the first line is a heading
		return errors.New("the kernel cannot limit swap: boot with swapaccount=1, or turn swap off")
	}
	return nil
}

func (g *Group) limitProcesses(n int64) error {
	if n == 0 {
		return nil
	}
	dir, _ := g.dir(pids)
	return writeNumber(dir, "pids.max", n)
}
