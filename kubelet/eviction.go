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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// reasonEvicted is why a pod failed that the machine had no room for.
const reasonEvicted = "Evicted"

// candidate is a pod that may be evicted.
type candidate struct {
	pod         *corev1.Pod
	known       bool  // the runtime tells what it uses
	used, asked int64 // of what is short
	containers  map[string]int64
}

// rank sorts pods as they are evicted: first those that use more than they asked for, then by priority, then by how much more they use.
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
	priority := func(c *candidate) int32 {
		if c.pod.Spec.Priority == nil {
			return 0
		}
		return *c.pod.Spec.Priority
	}
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Or(first(!a.known, !b.known), first(a.used > a.asked, b.used > b.asked), cmp.Compare(priority(&a), priority(&b)), cmp.Compare(b.used-b.asked, a.used-a.asked))
	})
}

// critical tells whether a node can't do without a pod.
func critical(pod *corev1.Pod) bool {
	const systemCritical = 2_000_000_000 // the priority of system-cluster-critical
	return pod.Spec.Priority != nil && *pod.Spec.Priority >= systemCritical
}

// message says why a pod is evicted, in upstream's words: people look for them.
func (s *shortage) message(c *candidate) string {
	var b strings.Builder
	fmt.Fprintf(&b, "The node was low on resource: %s. Threshold quantity: %s, available: %s. ", s.resource, s.quantity(s.threshold), s.quantity(s.available))
	for _, name := range slices.Sorted(maps.Keys(c.containers)) {
		spec := containerNamed(c.pod, name)
		if spec == nil || s.resource == resourceInodes {
			continue
		}
		if request := spec.Resources.Requests[s.resource]; c.containers[name] > request.Value() {
			fmt.Fprintf(&b, "Container %s was using %s, request is %s, has larger consumption of %s. ", name, s.quantity(c.containers[name]), request.String(), s.resource)
		}
	}
	return b.String()
}

// keepMachine looks after a machine that is the node's own: its disk for images, and its room for pods.
func (k *Kubelet) keepMachine(ctx context.Context) {
	images := &imageKeeper{kubelet: k}
	images.tidy(ctx)
	tidied := time.Now()
	k.every(ctx, pressureEvery, func() {
		k.relieve(ctx, images)
		if time.Since(tidied) >= imagesEvery {
			images.tidy(ctx)
			tidied = time.Now()
		}
	})
}

// relieve ends one pod when the machine runs short, unless something else can go.
func (k *Kubelet) relieve(ctx context.Context, images *imageKeeper) {
	short := k.measure(ctx)
	k.pressure.note(short, time.Now())
	if len(short) == 0 || k.evicting() {
		return
	}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: k.config.NodeName, UID: types.UID(k.config.NodeName)}}
	k.recorder.Event(node, corev1.EventTypeWarning, "EvictionThresholdMet", "Attempting to reclaim %s", short[0].resource)
	if short[0].condition == corev1.NodeDiskPressure {
		if _, err := images.look(ctx); err == nil {
			images.remove(ctx, math.MaxInt64)
		}
		freeing := false
		for _, w := range k.all() {
			freeing = w.release() || freeing
		}
		if short = k.measure(ctx); len(short) == 0 || freeing {
			return // the next look tells whether that was enough
		}
	}
	list, err := k.candidates(ctx, &short[0])
	if err != nil {
		k.logger.Warn("the machine runs short, and what pods use is not known", zap.String("signal", short[0].signal), zap.Error(err))
		return
	}
	rank(list)
	for i := range list {
		c := &list[i]
		if w := k.worker(c.pod.UID); w != nil && !critical(c.pod) {
			message := short[0].message(c)
			k.event(c.pod, corev1.EventTypeWarning, reasonEvicted, "%s", message)
			w.evict(message, short[0].condition == corev1.NodeDiskPressure)
			k.pressure.mu.Lock()
			k.pressure.count[short[0].signal]++
			k.pressure.mu.Unlock()
			return
		}
	}
	k.logger.Warn("the machine runs short, and there is no pod to evict", zap.String("signal", short[0].signal))
}

// evicting tells whether a pod is on its way out: what it leaves is waited for.
func (k *Kubelet) evicting() bool {
	return slices.ContainsFunc(k.all(), func(w *worker) bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.evicted && slices.ContainsFunc(w.seen.containers, func(c container) bool { return c.live() })
	})
}

// candidates are the pods that run, with what they use of what is short.
func (k *Kubelet) candidates(ctx context.Context, s *shortage) ([]candidate, error) {
	all, err := k.summarize(ctx)
	if err != nil {
		return nil, err
	}
	var out []candidate
	for _, w := range k.all() {
		pod, seen, _ := w.snapshot()
		if pod.ResourceVersion == "" || !slices.ContainsFunc(seen.containers, func(c container) bool { return c.live() }) {
			continue
		}
		c := candidate{pod: pod, containers: map[string]int64{}}
		asked := requests(pod)[s.resource]
		c.asked = asked.Value()
		if i := slices.IndexFunc(all.Pods, func(p podStats) bool { return p.pod.UID == pod.UID }); i >= 0 {
			c.known = true
			for _, one := range all.Pods[i].Containers {
				c.containers[one.Name] = one.uses(s.resource)
				c.used += c.containers[one.Name]
			}
			if s.condition == corev1.NodeDiskPressure {
				c.used += k.scratch(pod, s.resource)
			}
		}
		out = append(out, c)
	}
	return out, nil
}

// uses is how much a container has of a resource that can run short.
func (c *containerStats) uses(name corev1.ResourceName) int64 {
	var parts []*uint64
	if name == corev1.ResourceMemory && c.Memory != nil {
		parts = append(parts, c.Memory.WorkingSetBytes)
	}
	for _, disk := range []*fsStats{c.Rootfs, c.Logs} {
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

// scratch is what a pod's emptyDir volumes take of the disk.
func (k *Kubelet) scratch(pod *corev1.Pod, name corev1.ResourceName) int64 {
	var bytes, inodes uint64
	for i := range pod.Spec.Volumes {
		if v := &pod.Spec.Volumes[i]; v.EmptyDir != nil && v.EmptyDir.Medium != corev1.StorageMediumMemory {
			size, files := k.roomOf(k.volumes.dir(pod, v))
			bytes, inodes = bytes+size, inodes+files
		}
	}
	if name == resourceInodes {
		return int64(inodes)
	}
	return int64(bytes)
}

// evict ends the pod at once, for the sake of the others on the machine.
func (w *worker) evict(message string, disk bool) {
	w.mu.Lock()
	if w.failed == nil {
		w.failed = &failure{reasonEvicted, message}
	}
	w.evicted, w.released = true, w.released || disk
	w.mu.Unlock()
	token1(w.wake)
}

// release gives back the disk that a pod holds which has ended: its volumes, its logs, what its containers wrote. False means that there is none.
func (w *worker) release() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.released || w.pod.Status.Phase != corev1.PodSucceeded && w.pod.Status.Phase != corev1.PodFailed {
		return false
	}
	w.released = true
	token1(w.wake)
	return true
}
