package kubelet

import (
	"cmp"
	"context"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// summary is the kubelet's stats API (stats/v1alpha1), limited to the values that the machine and the runtime report.
type summary struct {
	Node nodeStats  `json:"node"`
	Pods []podStats `json:"pods"`
}

type nodeStats struct {
	NodeName  string        `json:"nodeName"`
	StartTime metav1.Time   `json:"startTime"`
	CPU       *cpuStats     `json:"cpu,omitempty"`
	Memory    *memoryStats  `json:"memory,omitempty"`
	Fs        *fsStats      `json:"fs,omitempty"`
	Runtime   *runtimeStats `json:"runtime,omitempty"`
}

type runtimeStats struct {
	ImageFs *fsStats `json:"imageFs,omitempty"`
}

type podStats struct {
	PodRef     podReference     `json:"podRef"`
	StartTime  metav1.Time      `json:"startTime"`
	Containers []containerStats `json:"containers"`
	CPU        *cpuStats        `json:"cpu,omitempty"`
	Memory     *memoryStats     `json:"memory,omitempty"`
	Network    *networkStats    `json:"network,omitempty"`
	Volumes    []volumeStats    `json:"volume,omitempty"`

	pod *corev1.Pod
}

type podReference struct {
	Name      string `json:"name"`
	Namespace string `json:"namespace"`
	UID       string `json:"uid"`
}

type containerStats struct {
	Name      string       `json:"name"`
	StartTime metav1.Time  `json:"startTime"`
	CPU       *cpuStats    `json:"cpu,omitempty"`
	Memory    *memoryStats `json:"memory,omitempty"`
	Rootfs    *fsStats     `json:"rootfs,omitempty"`
	Logs      *fsStats     `json:"logs,omitempty"`

	id, image string
}

type cpuStats struct {
	Time                 metav1.Time `json:"time"`
	UsageNanoCores       *uint64     `json:"usageNanoCores,omitempty"`
	UsageCoreNanoSeconds *uint64     `json:"usageCoreNanoSeconds,omitempty"`
}

type memoryStats struct {
	Time            metav1.Time `json:"time"`
	AvailableBytes  *uint64     `json:"availableBytes,omitempty"`
	UsageBytes      *uint64     `json:"usageBytes,omitempty"`
	WorkingSetBytes *uint64     `json:"workingSetBytes,omitempty"`
	RSSBytes        *uint64     `json:"rssBytes,omitempty"`
	PageFaults      *uint64     `json:"pageFaults,omitempty"`
	MajorPageFaults *uint64     `json:"majorPageFaults,omitempty"`
}

type fsStats struct {
	Time           metav1.Time `json:"time"`
	AvailableBytes *uint64     `json:"availableBytes,omitempty"`
	CapacityBytes  *uint64     `json:"capacityBytes,omitempty"`
	UsedBytes      *uint64     `json:"usedBytes,omitempty"`
	InodesFree     *uint64     `json:"inodesFree,omitempty"`
	Inodes         *uint64     `json:"inodes,omitempty"`
	InodesUsed     *uint64     `json:"inodesUsed,omitempty"`
}

type networkStats struct {
	Time metav1.Time `json:"time"`
	interfaceStats
	Interfaces []interfaceStats `json:"interfaces,omitempty"`
}

type interfaceStats struct {
	Name     string  `json:"name"`
	RxBytes  *uint64 `json:"rxBytes,omitempty"`
	RxErrors *uint64 `json:"rxErrors,omitempty"`
	TxBytes  *uint64 `json:"txBytes,omitempty"`
	TxErrors *uint64 `json:"txErrors,omitempty"`
}

func valueOf(v *runtimeapi.UInt64Value) *uint64 {
	if v == nil {
		return nil
	}
	return &v.Value
}

// atNano returns the time of a measurement. containerd 1.6 omits it for networks, and clients ignore a sample from 1970.
func atNano(nano int64) metav1.Time {
	if nano == 0 {
		return metav1.Now()
	}
	return metav1.NewTime(time.Unix(0, nano))
}

func cpuOf(c *runtimeapi.CpuUsage) *cpuStats {
	if c == nil {
		return nil
	}
	return &cpuStats{Time: atNano(c.Timestamp), UsageNanoCores: valueOf(c.UsageNanoCores), UsageCoreNanoSeconds: valueOf(c.UsageCoreNanoSeconds)}
}

func memoryOf(m *runtimeapi.MemoryUsage) *memoryStats {
	if m == nil {
		return nil
	}
	return &memoryStats{
		Time: atNano(m.Timestamp), AvailableBytes: valueOf(m.AvailableBytes), UsageBytes: valueOf(m.UsageBytes), WorkingSetBytes: valueOf(m.WorkingSetBytes),
		RSSBytes: valueOf(m.RssBytes), PageFaults: valueOf(m.PageFaults), MajorPageFaults: valueOf(m.MajorPageFaults),
	}
}

func networkOf(n *runtimeapi.NetworkUsage) *networkStats {
	if n.GetDefaultInterface() == nil {
		return nil
	}
	one := func(i *runtimeapi.NetworkInterfaceUsage) interfaceStats {
		return interfaceStats{i.GetName(), valueOf(i.GetRxBytes()), valueOf(i.GetRxErrors()), valueOf(i.GetTxBytes()), valueOf(i.GetTxErrors())}
	}
	out := &networkStats{Time: atNano(n.Timestamp), interfaceStats: one(n.DefaultInterface), Interfaces: []interfaceStats{one(n.DefaultInterface)}}
	for _, i := range n.Interfaces {
		if i.GetName() != out.Name {
			out.Interfaces = append(out.Interfaces, one(i))
		}
	}
	return out
}

func fsOf(d diskUse, at metav1.Time) *fsStats {
	number := func(n int64) *uint64 { return new(uint64(max(n, 0))) }
	return &fsStats{
		Time: at, CapacityBytes: number(d.size), AvailableBytes: number(d.free), UsedBytes: number(d.size - d.free),
		Inodes: number(d.inodes), InodesFree: number(d.inodesFree), InodesUsed: number(d.inodes - d.inodesFree),
	}
}

// summarize collects the usage of the node and its pods from the machine and the runtime. Values that they do not report are omitted.
func (k *Kubelet) summarize(ctx context.Context) (*summary, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	list, err := k.runtime.ListContainerStats(ctx, nil)
	if err != nil && status.Code(err) != codes.Unimplemented {
		return nil, err
	}
	out := &summary{Node: k.nodeUsage(ctx), Pods: []podStats{}}
	byUID := map[types.UID]int{}
	containers := map[string]*podstate.Container{}
	for _, w := range k.all() {
		pod, seen, st := w.snapshot()
		p := podStats{PodRef: podReference{pod.Name, pod.Namespace, string(pod.UID)}, Containers: []containerStats{}, pod: pod}
		if st != nil && st.StartTime != nil {
			p.StartTime = *st.StartTime
		}
		out.Pods = append(out.Pods, p)
		for i := range seen.containers {
			containers[seen.containers[i].ID] = &seen.containers[i]
		}
	}
	slices.SortFunc(out.Pods, func(a, b podStats) int {
		return cmp.Or(cmp.Compare(a.PodRef.Namespace, b.PodRef.Namespace), cmp.Compare(a.PodRef.Name, b.PodRef.Name), cmp.Compare(a.PodRef.UID, b.PodRef.UID))
	})
	for i := range out.Pods {
		byUID[out.Pods[i].pod.UID] = i
	}
	for _, s := range list {
		c := containers[s.GetAttributes().GetId()]
		i, ok := byUID[types.UID(s.GetAttributes().GetLabels()[labelPodUID])]
		if !ok || c == nil || !c.Live() {
			continue
		}
		p := &out.Pods[i]
		p.Containers = append(p.Containers, containerStats{
			Name: c.Name, StartTime: metav1.NewTime(c.Started), CPU: cpuOf(s.GetCpu()), Memory: memoryOf(s.GetMemory()),
			Rootfs: layerOf(s.GetWritableLayer()), Logs: k.logUsage(p.pod, c), id: c.ID, image: c.Image,
		})
	}
	k.addSandboxes(ctx, out, byUID)
	out.Pods = slices.DeleteFunc(out.Pods, func(p podStats) bool { return len(p.Containers) == 0 })
	return out, nil
}

// addSandboxes adds the runtime's pod-level statistics. For older runtimes that have none, it sums those of the containers.
func (k *Kubelet) addSandboxes(ctx context.Context, out *summary, byUID map[types.UID]int) {
	sandboxes, _ := k.runtime.ListPodSandboxStats(ctx, nil)
	for _, s := range sandboxes {
		if i, ok := byUID[types.UID(s.GetAttributes().GetLabels()[labelPodUID])]; ok && s.GetLinux() != nil {
			p := &out.Pods[i]
			p.CPU, p.Memory, p.Network = cpuOf(s.Linux.Cpu), memoryOf(s.Linux.Memory), networkOf(s.Linux.Network)
		}
	}
	for i := range out.Pods {
		p := &out.Pods[i]
		var cpu, memory uint64
		var at metav1.Time
		for _, c := range p.Containers {
			if c.CPU != nil && c.CPU.UsageCoreNanoSeconds != nil {
				cpu, at = cpu+*c.CPU.UsageCoreNanoSeconds, c.CPU.Time
			}
			if c.Memory != nil && c.Memory.WorkingSetBytes != nil {
				memory += *c.Memory.WorkingSetBytes
			}
		}
		if at.IsZero() {
			continue
		}
		if p.CPU == nil || p.CPU.UsageCoreNanoSeconds == nil {
			p.CPU = &cpuStats{Time: at, UsageCoreNanoSeconds: &cpu}
		}
		if p.Memory == nil || p.Memory.WorkingSetBytes == nil {
			p.Memory = &memoryStats{Time: at, WorkingSetBytes: &memory}
		}
	}
}

func (k *Kubelet) nodeUsage(ctx context.Context) nodeStats {
	out := nodeStats{NodeName: k.config.NodeName}
	now := metav1.Now()
	if m, err := k.machineUsage(); err == nil {
		out.StartTime = metav1.NewTime(m.started)
		out.CPU = &cpuStats{Time: now, UsageCoreNanoSeconds: &m.cpu}
		out.Memory = &memoryStats{Time: now, WorkingSetBytes: &m.memory, AvailableBytes: &m.available, UsageBytes: &m.used, RSSBytes: &m.rss}
	}
	if disk, err := k.diskOf(k.config.Root); err == nil {
		out.Fs = fsOf(disk, now)
	}
	if k.ownsMachine {
		if disk, err := k.imageDisk(ctx); err == nil {
			out.Runtime = &runtimeStats{ImageFs: fsOf(disk, now)}
		}
	}
	return out
}

func layerOf(l *runtimeapi.FilesystemUsage) *fsStats {
	if l == nil {
		return nil
	}
	return &fsStats{Time: atNano(l.Timestamp), UsedBytes: valueOf(l.UsedBytes), InodesUsed: valueOf(l.InodesUsed)}
}

// logUsage returns the disk usage of a container's logs, including those of its earlier instances.
func (k *Kubelet) logUsage(pod *corev1.Pod, c *podstate.Container) *fsStats {
	if !k.active() {
		return nil
	}
	size, files := k.logRoom(pod, c.Name)
	return &fsStats{Time: metav1.Now(), UsedBytes: &size, InodesUsed: &files}
}

// roomOf returns the total size and the number of the files in a directory below the kubelet's root. Files that vanish meanwhile are
// skipped.
func (k *Kubelet) roomOf(dir string) (size, count uint64) { return roomIn(k.root, dir) }

func roomIn(root *os.Root, dir string) (size, count uint64) {
	_ = files.Walk(root, dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // the rest counts
		}
		if info, err := e.Info(); err == nil {
			count++
			if info.Mode().IsRegular() {
				size += uint64(info.Size())
			}
		}
		return nil
	})
	return size, count
}

func (k *Kubelet) serveStats(w http.ResponseWriter, r *http.Request) {
	out, err := k.summarize(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	k.addVolumes(r.Context(), out.Pods)
	writeJSON(w, out)
}
