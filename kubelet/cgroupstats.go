package kubelet

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/host/cgroupinfo"
)

// containerPIDs remembers the first process of each running container, since a verbose status is expensive.
type containerPIDs struct {
	mu   sync.Mutex
	byID map[string]int // 0 if the runtime does not report it; the map is replaced, never changed
}

// pidsOf returns the first process of the containers in all, as containerd, CRI-O and cri-dockerd report it.
func (k *Kubelet) pidsOf(ctx context.Context, all *summary) map[string]int {
	if !k.remote {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	k.pids.mu.Lock()
	known := k.pids.byID
	k.pids.mu.Unlock()
	out := map[string]int{}
	for i := range all.Pods {
		for _, c := range all.Pods[i].Containers {
			if pid, ok := known[c.id]; ok {
				out[c.id] = pid
			} else if status, err := k.runtime.ContainerStatus(ctx, c.id, true); err == nil {
				out[c.id] = cgroupinfo.PID(status.GetInfo())
			}
		}
	}
	k.pids.mu.Lock()
	k.pids.byID = out
	k.pids.mu.Unlock()
	return out
}

// kernelStats reads the statistics that cAdvisor reports and the CRI lacks from one container's cgroup and network namespace.
type kernelStats struct {
	files   fs.FS
	pid     int
	cgroups map[string]string // directories by v1 controller; "" is the v2 hierarchy
}

// kernelStatsOf finds a container's cgroups. It reports false unless their path holds the container's ID: the PID may have
// been reused, or belong to another PID namespace.
func kernelStatsOf(files fs.FS, pid int, id string) (kernelStats, bool) {
	s := kernelStats{files: files, pid: pid, cgroups: cgroupinfo.Dirs(files, pid, id)}
	return s, len(s.cgroups) > 0
}

// lines returns the fields of a file's non-empty lines, or nil if it cannot be read.
func (s *kernelStats) lines(name string) (out [][]string) {
	data, _ := fs.ReadFile(s.files, name)
	for line := range strings.Lines(string(data)) {
		if fields := strings.Fields(line); len(fields) > 0 {
			out = append(out, fields)
		}
	}
	return out
}

// read returns the lines of a controller's file, by its name in cgroup v1 or else in v2.
func (s *kernelStats) read(controller, v1, v2 string) [][]string {
	if dir, ok := s.cgroups[controller]; ok {
		return s.lines(path.Join(dir, v1))
	}
	if dir, ok := s.cgroups[""]; ok {
		return s.lines(path.Join(dir, v2))
	}
	return nil
}

// The columns of /proc/net/dev.
const (
	columnRxBytes, columnRxPackets, columnRxErrors, columnRxDropped = 0, 1, 2, 3
	columnTxBytes, columnTxPackets, columnTxErrors, columnTxDropped = 8, 9, 10, 11
)

// kernelFamilies are the metrics that kernelStats provides, by the kernel's name for each.
type kernelFamilies struct {
	cpu, memory, disk map[string]family
	network           map[int]family // by column of /proc/net/dev
}

// newKernelFamilies returns the metrics with the given labels. Some have a further label for the device or interface.
func newKernelFamilies(labels []string) kernelFamilies {
	device, iface := slices.Concat(labels, []string{"device"}), slices.Concat(labels, []string{"interface"})
	throttled := counter("container_cpu_cfs_throttled_seconds_total", "Time for which the container was throttled", labels...)
	cache := gauge("container_memory_cache", "Page cache, in bytes", labels...)
	return kernelFamilies{
		cpu: map[string]family{
			"nr_periods":     counter("container_cpu_cfs_periods_total", "Elapsed periods of the CPU quota", labels...),
			"nr_throttled":   counter("container_cpu_cfs_throttled_periods_total", "Periods in which the container was throttled", labels...),
			"throttled_time": throttled, "throttled_usec": throttled,
		},
		memory: map[string]family{"total_cache": cache, "file": cache, "total_swap": gauge("container_memory_swap", "Swap in use, in bytes", labels...)},
		disk: map[string]family{
			"rbytes": counter("container_fs_reads_bytes_total", "Bytes read", device...), "rios": counter("container_fs_reads_total", "Completed reads", device...),
			"wbytes": counter("container_fs_writes_bytes_total", "Bytes written", device...), "wios": counter("container_fs_writes_total", "Completed writes", device...),
		},
		network: map[int]family{
			columnRxBytes:   counter("container_network_receive_bytes_total", "Bytes received", iface...),
			columnRxErrors:  counter("container_network_receive_errors_total", "Errors while receiving", iface...),
			columnTxBytes:   counter("container_network_transmit_bytes_total", "Bytes transmitted", iface...),
			columnTxErrors:  counter("container_network_transmit_errors_total", "Errors while transmitting", iface...),
			columnRxPackets: counter("container_network_receive_packets_total", "Packets received", iface...),
			columnRxDropped: counter("container_network_receive_packets_dropped_total", "Packets dropped while receiving", iface...),
			columnTxPackets: counter("container_network_transmit_packets_total", "Packets transmitted", iface...),
			columnTxDropped: counter("container_network_transmit_packets_dropped_total", "Packets dropped while transmitting", iface...),
		},
	}
}

// parsed adds a sample from the kernel's text, unless f is the zero family.
func (s *samples) parsed(f family, text string, unit float64, labels ...string) {
	if n, err := strconv.ParseUint(text, 10, 64); err == nil && f.desc != nil {
		s.some(f, metav1.Time{}, &n, unit, labels...)
	}
}

// addContainer adds the container's CPU throttling, page cache, swap and disk I/O.
func (s *kernelStats) addContainer(out *samples, f kernelFamilies, labels []string) {
	units := map[string]float64{"nr_periods": 1, "nr_throttled": 1, "throttled_time": 1e9, "throttled_usec": 1e6}
	for _, l := range s.read("cpu", "cpu.stat", "cpu.stat") {
		out.parsed(f.cpu[l[0]], l[len(l)-1], units[l[0]], labels...)
	}
	for _, l := range s.read("memory", "memory.stat", "memory.stat") {
		out.parsed(f.memory[l[0]], l[len(l)-1], 1, labels...)
	}
	if _, v1 := s.cgroups["memory"]; !v1 {
		for _, l := range s.read("memory", "", "memory.swap.current") {
			out.parsed(f.memory["total_swap"], l[0], 1, labels...)
		}
	}
	disk := func(number, key, value string) {
		if family, ok := f.disk[key]; ok {
			out.parsed(family, value, 1, slices.Concat(labels, []string{s.deviceName(number)})...)
		}
	}
	if dir, v1 := s.cgroups["blkio"]; v1 {
		for file, unit := range map[string]string{"blkio.throttle.io_service_bytes": "bytes", "blkio.throttle.io_serviced": "ios"} {
			for _, l := range s.lines(path.Join(dir, file)) { // such as "8:0 Read 4096"
				if len(l) == 3 {
					disk(l[0], strings.ToLower(l[1][:1])+unit, l[2])
				}
			}
		}
		return
	}
	for _, l := range s.read("blkio", "", "io.stat") { // such as "8:0 rbytes=4096 wbytes=0"
		for _, field := range l[1:] {
			key, value, _ := strings.Cut(field, "=")
			disk(l[0], key, value)
		}
	}
}

// deviceName returns the path of the block device MAJOR:MINOR, or that number.
func (s *kernelStats) deviceName(number string) string {
	for _, l := range s.lines(path.Join("sys/dev/block", number, "uevent")) {
		if name, ok := strings.CutPrefix(l[0], "DEVNAME="); ok {
			return "/dev/" + name
		}
	}
	return number
}

// addNetwork adds the counters of the interfaces in the container's network namespace, other than loopback.
func (s *kernelStats) addNetwork(out *samples, f kernelFamilies, labels []string) {
	for _, l := range s.lines(path.Join("proc", strconv.Itoa(s.pid), "net/dev")) {
		name, rest, found := strings.Cut(strings.Join(l, " "), ":")
		if found && name != "lo" {
			for column, value := range strings.Fields(rest) {
				out.parsed(f.network[column], value, 1, slices.Concat(labels, []string{name})...)
			}
		}
	}
}
