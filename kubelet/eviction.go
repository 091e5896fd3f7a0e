package kubelet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// reasonEvicted is the status reason of a pod that was evicted for lack of resources.
const reasonEvicted = "Evicted"

// reclaimWait is how long the next eviction waits for the volumes of an evicted pod to be removed, as in Kubernetes.
const reclaimWait = 30 * time.Second

// evictedGrace is the grace period of a pod that is evicted under node pressure.
const evictedGrace = time.Second

// candidate is a pod that may be evicted.
type candidate struct {
	pod         *corev1.Pod
	known       bool  // the runtime reports its usage
	used, asked int64 // of the scarce resource
	containers  map[string]int64
}

// rank sorts pods in eviction order: first those whose usage exceeds their requests, then by priority, then by the excess.
func rank(list []candidate) {
	first := func(a, b bool) int {
		switch {
		case a == b:
			return 0
		case a:
			return -1
		}
		return 1
	}
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Or(first(!a.known, !b.known), first(a.used > a.asked, b.used > b.asked), cmp.Compare(priorityOf(a.pod), priorityOf(b.pod)), cmp.Compare(b.used-b.asked, a.used-a.asked))
	})
}

// critical reports whether a pod is critical to the node.
func critical(pod *corev1.Pod) bool {
	const systemCritical = 2_000_000_000 // the priority of system-cluster-critical
	return pod.Spec.Priority != nil && *pod.Spec.Priority >= systemCritical
}

// essential reports whether a pod is exempt from eviction, and admitted at the expense of others.
func essential(pod *corev1.Pod) bool { return critical(pod) || podstate.IsStatic(pod) }

// message returns why a pod is evicted, in upstream's wording, which users search for.
func (s *shortage) message(c *candidate) string {
	var b strings.Builder
	fmt.Fprintf(&b, "The node was low on resource: %s. Threshold quantity: %s, available: %s. ", s.resource, s.quantity(s.threshold), s.quantity(s.available))
	for _, name := range slices.Sorted(maps.Keys(c.containers)) {
		spec := podstate.ContainerNamed(c.pod, name)
		if spec == nil || s.resource == resourceInodes || s.resource == resourcePIDs {
			continue
		}
		if request := spec.Resources.Requests[s.resource]; c.containers[name] > request.Value() {
			fmt.Fprintf(&b, "Container %s was using %s, request is %s, has larger consumption of %s. ", name, s.quantity(c.containers[name]), request.String(), s.resource)
		}
	}
	return b.String()
}

// manageResources enforces the limits of pods and retries resizes. If the node owns the machine, it also removes images and relieves
// pressure.
func (k *Kubelet) manageResources(ctx context.Context) {
	images := &imageKeeper{kubelet: k}
	var tidied time.Time
	var checked bool
	pass := func() {
		k.retryResizes()
		if k.remote {
			checked = checked || k.checkMachine(ctx)
			k.syncNodeCgroups(ctx, "")
		}
		k.enforceStorageLimits(ctx)
		if k.ownsMachine && !tidied.IsZero() {
			k.relieve(ctx, images)
		}
		if time.Since(tidied) >= imagesEvery {
			if k.ownsMachine {
				images.tidy(ctx)
			}
			k.prunePullRecords(ctx)
			tidied = time.Now()
		}
	}
	pass()
	k.every(ctx, pressureEvery, pass)
}

// relieve evicts one pod under node pressure, unless resources can be reclaimed in another way.
func (k *Kubelet) relieve(ctx context.Context, images *imageKeeper) {
	busy := k.evicting("") || k.reclaiming() // first, or the measurement might not include what they free
	short := k.measure(ctx)
	if len(short) == 0 || busy {
		return
	}
	k.nodeEvent(corev1.EventTypeWarning, "EvictionThresholdMet", "Attempting to reclaim "+string(short[0].resource))
	if short[0].condition == corev1.NodeDiskPressure {
		if slices.ContainsFunc(short, func(s shortage) bool { return k.contentsOf(ctx, &s).images }) {
			if _, err := images.look(ctx); err == nil {
				images.remove(ctx, math.MaxInt64)
			}
		}
		freeing := false
		for _, w := range k.all() {
			freeing = w.release() || freeing
		}
		if short = k.measure(ctx); len(short) == 0 || freeing {
			return // the next measurement shows whether that was enough
		}
	}
	s := &short[0]
	list, err := k.candidates(ctx, s)
	if err != nil {
		k.logger.Warn("the node is under pressure, but the usage of its pods cannot be read", zap.String("signal", s.name), zap.Error(err))
		return
	}
	rank(list)
	how := podstate.Eviction{Grace: evictedGrace, Disruption: true, Release: s.condition == corev1.NodeDiskPressure}
	if s.soft {
		how.Grace = max(k.config.EvictionMaxPodGracePeriod, evictedGrace)
	}
	for i := range list {
		c := &list[i]
		if w := k.worker(c.pod.UID); w != nil && !essential(c.pod) &&
			w.evict(podstate.Failure{Reason: reasonEvicted, Message: s.message(c)}, how) {
			k.pressure.countEviction(s.name)
			return
		}
	}
	k.logger.Warn("the machine runs short, and there is no pod to evict", zap.String("signal", s.name))
}

// evicting reports whether a container is still running in a pod that was evicted for the given pod or, with an empty UID, for lack of
// resources.
func (k *Kubelet) evicting(preemptor types.UID) bool {
	return slices.ContainsFunc(k.all(), func(w *worker) bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.evicted != nil && w.evicted.Preemptor == preemptor &&
			slices.ContainsFunc(w.seen.containers, func(c podstate.Container) bool { return c.Live() })
	})
}

// reclaiming reports whether the volumes of an evicted pod are still being removed.
func (k *Kubelet) reclaiming() bool {
	return slices.ContainsFunc(k.all(), func(w *worker) bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return time.Now().Before(w.reclaimBy)
	})
}

// diskContents describes what a filesystem holds.
type diskContents struct {
	node   bool // logs and emptyDir volumes
	images bool
	layers bool // the writable layers of containers
}

// contentsOf returns the contents of the filesystem under pressure: removing anything else would not help. Contents that cannot be located
// are included.
func (k *Kubelet) contentsOf(ctx context.Context, s *shortage) diskContents {
	if s.condition != corev1.NodeDiskPressure {
		return diskContents{}
	}
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	info, _ := k.runtime.ImageFsInfo(ctx) // without it, the paths are empty
	var images, layers string
	if list := info.GetImageFilesystems(); len(list) > 0 {
		images = list[0].GetFsId().GetMountpoint()
	}
	if list := info.GetContainerFilesystems(); len(list) > 0 {
		layers = list[0].GetFsId().GetMountpoint()
	}
	short := k.config.Root
	if s.name == signalImageDisk || s.name == signalImageInodes {
		short = images
	}
	holds := func(path string) bool {
		a, errA := k.diskOf(short)
		b, errB := k.diskOf(path)
		return short == "" || path == "" || errA != nil || errB != nil || a.device == b.device
	}
	return diskContents{node: holds(k.config.Root), images: holds(images), layers: holds(cmp.Or(layers, images))}
}

// occupies reports whether a pod runs, or will run again. One whose containers keep crashing still has its volumes and logs.
func (w *worker) occupies() bool {
	_, seen, _ := w.snapshot()
	live := slices.ContainsFunc(seen.containers, func(c podstate.Container) bool { return c.Live() })
	return live || (len(seen.containers) > 0 && !w.ending.Load() && !w.rests())
}

// candidates returns the pods whose eviction may help, with their usage of the scarce resource.
func (k *Kubelet) candidates(ctx context.Context, s *shortage) ([]candidate, error) {
	all, err := k.summarize(ctx)
	if err != nil {
		return nil, err
	}
	var processes map[types.UID]int64
	if s.resource == resourcePIDs {
		processes = k.processCounts(ctx)
	}
	disk := k.contentsOf(ctx, s)
	var out []candidate
	for _, w := range k.all() {
		pod, seen, _ := w.snapshot()
		if pod.ResourceVersion == "" || !w.occupies() {
			continue
		}
		pod = w.allocation.Load().apply(pod)
		asked := podstate.Requests(pod)[s.resource]
		c := candidate{pod: pod, known: true, asked: asked.Value(), containers: map[string]int64{}}
		i := slices.IndexFunc(all.Pods, func(p podStats) bool { return p.pod.UID == pod.UID })
		switch {
		case !slices.ContainsFunc(seen.containers, func(c podstate.Container) bool { return c.Live() }):
			logsOnly := podStats{pod: pod, Containers: []containerStats{{Logs: k.logUsage(pod, &podstate.Container{})}}}
			if c.used = k.usageOf(&logsOnly, s.resource, disk); c.used == 0 {
				continue
			}
		case s.resource == resourcePIDs: // no pod requests any, so priority decides first
			c.used = max(processes[pod.UID], 1)
		case i < 0:
			c.known = false
		default:
			c.used = k.usageOf(&all.Pods[i], s.resource, disk)
			for _, one := range all.Pods[i].Containers {
				c.containers[one.Name] = one.uses(s.resource, disk)
			}
		}
		out = append(out, c)
	}
	return out, nil
}

// usageOf returns a pod's usage of a resource that can run short.
func (k *Kubelet) usageOf(p *podStats, name corev1.ResourceName, on diskContents) int64 {
	var used int64
	for i := range p.Containers {
		used += p.Containers[i].uses(name, on)
	}
	if on.node {
		used += k.scratch(p.pod, name)
	}
	if name != corev1.ResourceMemory {
		return used
	}
	// Memory-backed volumes are charged to the container that wrote them while it runs, and then only to the pod.
	if p.Memory != nil && p.Memory.WorkingSetBytes != nil {
		used = max(used, int64(*p.Memory.WorkingSetBytes))
	}
	var volumes int64
	for i := range p.pod.Spec.Volumes {
		if v := &p.pod.Spec.Volumes[i]; v.EmptyDir != nil && v.EmptyDir.Medium == corev1.StorageMediumMemory {
			size, _ := volume.Size(k.root, k.volumes.dir(p.pod, v)) // a partial result counts
			volumes += size
		}
	}
	return max(used, volumes)
}

// processCounts returns how many processes each pod has, as far as the runtime reports it.
func (k *Kubelet) processCounts(ctx context.Context) map[types.UID]int64 {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	sandboxes, _ := k.runtime.ListPodSandboxStats(ctx, nil) // without them, priority alone decides
	out := map[types.UID]int64{}
	for _, s := range sandboxes {
		out[types.UID(s.GetAttributes().GetLabels()[labelPodUID])] += int64(s.GetLinux().GetProcess().GetProcessCount().GetValue())
	}
	return out
}

// uses returns a container's usage of a resource that can run short.
func (c *containerStats) uses(name corev1.ResourceName, on diskContents) int64 {
	var parts []*uint64
	if name == corev1.ResourceMemory && c.Memory != nil {
		parts = append(parts, c.Memory.WorkingSetBytes)
	}
	var disks []*fsStats
	if on.layers {
		disks = append(disks, c.Rootfs)
	}
	if on.node {
		disks = append(disks, c.Logs)
	}
	for _, disk := range disks {
		if disk != nil && name == corev1.ResourceEphemeralStorage {
			parts = append(parts, disk.UsedBytes)
		} else if disk != nil && name == resourceInodes {
			parts = append(parts, disk.InodesUsed)
		}
	}
	var sum int64
	for _, p := range parts {
		if p != nil {
			sum += int64(*p)
		}
	}
	return sum
}

// scratch returns the disk usage of a pod's emptyDir volumes.
func (k *Kubelet) scratch(pod *corev1.Pod, name corev1.ResourceName) int64 {
	var sum int64
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		switch {
		case v.EmptyDir == nil || v.EmptyDir.Medium != corev1.StorageMediumDefault:
		case name == resourceInodes:
			_, files := k.roomOf(k.volumes.dir(pod, v))
			sum += int64(files)
		default:
			size, _ := volume.Size(k.root, k.volumes.dir(pod, v)) // in blocks, as files may be sparse; a partial result counts
			sum += size
		}
	}
	return sum
}

// evict fails the pod and stops its containers. It returns false if the pod has been evicted before.
func (w *worker) evict(why podstate.Failure, how podstate.Eviction) bool {
	w.mu.Lock()
	pod, first := w.pod, w.evicted == nil
	if first {
		w.failed, w.evicted, w.released = cmp.Or(w.failed, &why), &how, w.released || how.Release
		w.reclaimBy = time.Now().Add(how.Grace + reclaimWait)
	}
	w.mu.Unlock()
	if first {
		w.kubelet.event(pod, corev1.EventTypeWarning, why.Reason, "%s", why.Message)
		rungroup.Notify(w.wake)
	}
	return first
}

// reclaimed lets the next eviction proceed.
func (w *worker) reclaimed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reclaimBy = time.Time{}
}

// release frees the disk space of a terminated pod: its logs and its containers' writable layers. It returns false if there is nothing to
// free.
func (w *worker) release() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.released || (w.pod.Status.Phase != corev1.PodSucceeded && w.pod.Status.Phase != corev1.PodFailed) {
		return false
	}
	w.released = true
	rungroup.Notify(w.wake)
	return true
}
