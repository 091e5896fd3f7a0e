package kubelet

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	pressureEvery = 10 * time.Second
	pressureHolds = 5 * time.Minute // how long a condition outlasts the shortage
)

// reading is the value of a signal. A capacity of zero means that it is unknown.
type reading struct{ available, capacity int64 }

// shortage is a threshold that has been crossed.
type shortage struct {
	signal
	threshold, available int64
	soft                 bool
}

// quantity formats an amount of the scarce resource.
func (s *shortage) quantity(n int64) *resource.Quantity {
	if s.resource == resourceInodes || s.resource == resourcePIDs {
		return resource.NewQuantity(n, resource.DecimalSI)
	}
	return resource.NewQuantity(n, resource.BinarySI)
}

// pressure tracks the machine's resource shortages.
type pressure struct {
	thresholds []threshold // read-only

	mu      sync.Mutex                             // only held briefly
	crossed map[threshold]time.Time                // since when, without interruption
	last    map[corev1.NodeConditionType]time.Time // the time of the last shortage
	count   map[string]int                         // pods evicted, by signal
}

// update compares readings with the thresholds. It returns the shortages that call for an eviction, the most urgent first, and whether a condition
// has become true.
func (p *pressure) update(readings map[string]reading, now time.Time) (due []shortage, raised bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil {
		p.crossed, p.last = map[threshold]time.Time{}, map[corev1.NodeConditionType]time.Time{}
	}
	for _, t := range p.thresholds {
		r := readings[t.name]
		level := t.level.of(r.capacity)
		since, was := p.crossed[t]
		enough := level
		if was {
			enough += t.reclaim.of(r.capacity)
		} else {
			since = now
		}
		if r.capacity == 0 || r.available >= enough {
			delete(p.crossed, t)
			continue
		}
		last, ok := p.last[t.condition]
		raised = raised || !ok || now.Sub(last) >= pressureHolds
		p.crossed[t], p.last[t.condition] = since, now
		if now.Sub(since) >= t.grace {
			due = append(due, shortage{t.signal, level, r.available, t.soft})
		}
	}
	return due, raised
}

// has reports whether the node has a pressure condition. It lasts for a while after the last shortage, so that pods do not return
// immediately.
func (p *pressure) has(condition corev1.NodeConditionType, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, ok := p.last[condition]
	return ok && now.Sub(last) < pressureHolds
}

func (p *pressure) countEviction(signal string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count == nil {
		p.count = map[string]int{}
	}
	p.count[signal]++
}

func (p *pressure) evicted() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.count)
}

// refuse returns why a new pod is rejected, or nil. Under memory pressure alone only BestEffort pods are; under any other, all but essential ones.
func (p *pressure) refuse(pod *corev1.Pod, now time.Time) *podstate.Failure {
	var conditions []corev1.NodeConditionType
	for _, c := range []corev1.NodeConditionType{corev1.NodeDiskPressure, corev1.NodeMemoryPressure, corev1.NodePIDPressure} {
		if p.has(c, now) {
			conditions = append(conditions, c)
		}
	}
	if len(conditions) == 0 || essential(pod) {
		return nil
	}
	taint := &corev1.Taint{Key: corev1.TaintNodeMemoryPressure, Effect: corev1.TaintEffectNoSchedule}
	memoryOnly := len(conditions) == 1 && conditions[0] == corev1.NodeMemoryPressure
	if memoryOnly && (pod.Status.QOSClass != corev1.PodQOSBestEffort || podrules.Tolerated(pod.Spec.Tolerations, taint)) {
		return nil
	}
	return &podstate.Failure{Reason: reasonEvicted, Message: fmt.Sprintf("The node had condition: %v. ", conditions)}
}

// condition returns one of the node's pressure conditions.
func (p *pressure) condition(kind corev1.NodeConditionType, now time.Time) corev1.NodeCondition {
	texts := map[corev1.NodeConditionType][4]string{
		corev1.NodeMemoryPressure: {"KubeletHasSufficientMemory", "the node has sufficient memory", "KubeletHasInsufficientMemory", "the node has insufficient memory"},
		corev1.NodeDiskPressure:   {"KubeletHasNoDiskPressure", "the node has sufficient disk", "KubeletHasDiskPressure", "the node has too little disk, or too few inodes"},
		corev1.NodePIDPressure:    {"KubeletHasSufficientPID", "the node has sufficient process ids", "KubeletHasInsufficientPID", "the node has insufficient process ids"},
	}[kind]
	if p.has(kind, now) {
		return corev1.NodeCondition{Type: kind, Status: corev1.ConditionTrue, Reason: texts[2], Message: texts[3]}
	}
	return corev1.NodeCondition{Type: kind, Status: corev1.ConditionFalse, Reason: texts[0], Message: texts[1]}
}

// measure updates the node's conditions, and returns the shortages that call for an eviction. A signal that cannot be read causes no
// shortage.
func (k *Kubelet) measure(ctx context.Context) []shortage {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	node, _ := k.diskOf(k.config.Root)
	images, _ := k.imageDisk(ctx)
	readings := map[string]reading{
		signalNodeDisk: {node.free, node.size}, signalNodeInodes: {node.inodesFree, node.inodes},
		signalImageDisk: {images.free, images.size}, signalImageInodes: {images.inodesFree, images.inodes},
		signalPIDs: readPIDs(k.files),
	}
	if m, err := k.machineUsage(); err == nil {
		readings[signalMemory] = reading{int64(m.available), int64(m.available + m.memory)}
	}
	if g := k.cgroups.enforced.Load(); g != nil {
		if used, limit := g.workingSet(), k.cgroups.limits.memory; used > 0 {
			readings[signalPodsMemory] = reading{limit - used, limit}
		}
	}
	due, raised := k.pressure.update(readings, time.Now())
	if raised {
		rungroup.Notify(k.nodeStale)
	}
	return due
}

// readPIDs returns how many more processes and threads the machine can have.
func readPIDs(machine fs.FS) reading {
	var r reading
	for _, name := range []string{"proc/sys/kernel/pid_max", "proc/sys/kernel/threads-max"} {
		data, _ := fs.ReadFile(machine, name) // an error leaves it empty
		var n int64
		if _, err := fmt.Sscan(string(data), &n); err == nil && (r.capacity == 0 || n < r.capacity) {
			r.capacity = n
		}
	}
	data, _ := fs.ReadFile(machine, "proc/loadavg")
	_, tasks, _ := strings.Cut(string(data), "/") // 0.20 0.18 0.12 RUNNABLE/ALL 11206
	var used int64
	if _, err := fmt.Sscan(tasks, &used); err != nil {
		return reading{}
	}
	r.available = r.capacity - used
	return r
}
