package kubelet

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
)

const (
	maxCgroupName    = 100 // systemd's names of 255 bytes repeat those of all ancestors
	cgroupRetryDelay = time.Minute
)

// nodeCgroups are the cgroups above a node's pods. Each kubelet of a machine has its own:
//
//	keelson_NODE/podUID             Guaranteed
//	keelson_NODE/burstable/podUID
//	keelson_NODE/besteffort/podUID
type nodeCgroups struct {
	root, name string
	limits     cgroupLimits           // for all pods together
	enforced   atomic.Pointer[cgroup] // nil until limits have been set

	lock    chan struct{} // a semaphore that guards the fields below
	driver  string
	applied map[corev1.PodQOSClass]cgroupLimits
	failed  time.Time
}

// class returns the cgroup for the pods of a QoS class. That of Guaranteed pods holds the other two.
func (n *nodeCgroups) class(driver string, class corev1.PodQOSClass) *cgroup {
	all := &cgroup{n.root, driver, []string{n.name}}
	switch class {
	case corev1.PodQOSGuaranteed:
		return all
	case corev1.PodQOSBestEffort:
		return all.child("besteffort")
	}
	return all.child("burstable")
}

// legacy returns where earlier releases put a pod's cgroup. A pod that has one keeps it until it is deleted or the machine reboots.
func (n *nodeCgroups) legacy(driver, uid string) *cgroup {
	return &cgroup{n.root, driver, []string{"keelson", "pod" + uid}}
}

// configureCgroups derives the limits for all pods. On a shared machine only reserved resources are limited.
func (k *Kubelet) configureCgroups(reserved corev1.ResourceList) error {
	n := &k.cgroups
	n.root, n.name, n.lock = cgroupRoot, "keelson_"+k.config.NodeName, make(chan struct{}, 1)
	if len(n.name) > maxCgroupName {
		n.name = fmt.Sprintf("%.*s_%.8x", maxCgroupName-17, n.name, sha256.Sum256([]byte(n.name)))
	}
	n.limits.shares = sharesPerProcessor
	if k.ownsMachine || !reserved.Cpu().IsZero() {
		n.limits.shares = sharesOf(k.allocatable)
	}
	if total := k.capacity.Memory().Value(); total > 0 && (k.ownsMachine || !reserved.Memory().IsZero()) {
		n.limits.memory = k.allocatable.Memory().Value() + hardLevel(k.pressure.thresholds, signalMemory, total) // eviction comes before the OOM killer
	}
	if pids := reserved.Name(reservedPIDs, "").Value(); pids > 0 {
		total := readPIDs(k.files).capacity
		if n.limits.pids = total - pids; !k.remote || n.limits.pids <= 0 {
			return fmt.Errorf("kubelet: Config.KubeReserved and SystemReserved have pid=%d: want a container runtime, and less than the machine's %d", pids, total)
		}
	}
	return nil
}

func sharesOf(requests corev1.ResourceList) int64 {
	return min(max(requests.Cpu().MilliValue()*sharesPerProcessor/1000, minimumShares), maximumShares)
}

// syncNodeCgroups creates the cgroups above the pods, and keeps the CPU weight of the Burstable class at the sum of its pods' requests. An empty driver
// means that of the last call. Pods run even if it fails.
func (k *Kubelet) syncNodeCgroups(ctx context.Context, driver string) {
	n := &k.cgroups
	select {
	case n.lock <- struct{}{}:
		defer func() { <-n.lock }()
	case <-ctx.Done():
		return
	}
	if driver = cmp.Or(driver, n.driver); driver == "" || time.Since(n.failed) < cgroupRetryDelay {
		return
	}
	if driver != n.driver {
		n.driver, n.applied = driver, map[corev1.PodQOSClass]cgroupLimits{}
	}
	_, pods := k.occupants()
	if len(pods) == 0 || k.halted() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	burstable := totalRequests(slices.DeleteFunc(pods, func(p *corev1.Pod) bool { return p.Status.QOSClass != corev1.PodQOSBurstable }))
	for _, want := range []struct {
		class  corev1.PodQOSClass
		limits cgroupLimits
	}{
		{corev1.PodQOSGuaranteed, n.limits},
		{corev1.PodQOSBurstable, cgroupLimits{shares: sharesOf(burstable)}},
		{corev1.PodQOSBestEffort, cgroupLimits{shares: minimumShares}},
	} {
		g := n.class(driver, want.class)
		partial := want.class == corev1.PodQOSBurstable && !k.synced() // more pods may run than are known yet
		if (n.applied[want.class] == want.limits || partial) && len(g.dirs()) > 0 {
			continue
		}
		if err := g.set(ctx, want.limits); err == nil {
			n.applied[want.class] = want.limits
		} else if ctx.Err() == nil {
			k.logger.Warn("the limits of all pods are not enforced", zap.String("cgroup", g.path()), zap.Error(err))
			n.failed = time.Now()
		}
	}
	n.enforced.Store(n.class(driver, corev1.PodQOSGuaranteed))
}

// removeNodeCgroups removes the cgroups above the pods, unless they hold any: a kubelet of another cluster may have the same name.
func (k *Kubelet) removeNodeCgroups() {
	if !k.remote {
		return
	}
	for _, class := range []corev1.PodQOSClass{corev1.PodQOSBestEffort, corev1.PodQOSBurstable, corev1.PodQOSGuaranteed} {
		for _, dir := range k.cgroups.class(driverCgroupfs, class).dirs() { // stopping a slice would kill what runs in it
			_ = os.Remove(dir)
		}
	}
}
