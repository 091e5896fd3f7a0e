package plugins

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/scheduler"
)

// VolumeRestrictions ensures that only one pod at a time uses a claim with the ReadWriteOncePod access mode.
type VolumeRestrictions struct {
	podsOnly

	claims *controller.Informer[*corev1.PersistentVolumeClaim] // nil unless the units are pods
}

// Name implements scheduler.Plugin.
func (*VolumeRestrictions) Name() string { return "VolumeRestrictions" }

// Inform implements scheduler.Informed. It never reports a change: access modes are immutable, so a claim becomes free
// only when the pod that uses it is gone.
func (p *VolumeRestrictions) Inform(m *controller.Manager, _ func()) {
	p.claims = controller.InformerFor(m, kind.PersistentVolumeClaim)
}

// Requeue implements scheduler.Requeuer.
func (*VolumeRestrictions) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.UnitGone && e.Unit.Pod.Namespace == u.Pod.Namespace
}

// exclusive holds the claims that a pod needs exclusively, and how many pods on each target use one of them.
type exclusive struct {
	claims []string
	users  map[string]int
	total  int
}

func (x *exclusive) on(namespace string, t *scheduler.Target) int {
	n := 0
	for _, u := range t.Units {
		if u.Pod.Namespace == namespace && slices.ContainsFunc(u.Pod.Spec.Volumes, func(v corev1.Volume) bool {
			name := persistent.ClaimOf(u.Pod, &v)
			return name != "" && slices.Contains(x.claims, name)
		}) {
			n++
		}
	}
	return n
}

// PreFilter implements scheduler.PreFilter.
func (p *VolumeRestrictions) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if p.claims == nil {
		return nil
	}
	x := exclusive{users: map[string]int{}}
	for i := range c.Unit.Pod.Spec.Volumes {
		name := persistent.ClaimOf(c.Unit.Pod, &c.Unit.Pod.Spec.Volumes[i])
		if name == "" {
			continue
		}
		if claim, ok := p.claims.Get(c.Unit.Pod.Namespace, name); ok && slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteOncePod) {
			x.claims = append(x.claims, name)
		}
	}
	if len(x.claims) > 0 {
		for _, t := range c.Snapshot.Targets {
			if n := x.on(c.Unit.Pod.Namespace, t); n > 0 {
				x.users[t.Name] = n
				x.total += n
			}
		}
	}
	scheduler.Save(c, x)
	return nil
}

// Filter implements scheduler.Filter. It ignores units that have been removed from the target since PreFilter, such as
// preemption victims.
func (p *VolumeRestrictions) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	x, _ := scheduler.Load[exclusive](c)
	if len(x.claims) == 0 || x.total-x.users[t.Name]+x.on(c.Unit.Pod.Namespace, t) == 0 {
		return nil
	}
	return scheduler.Reject("node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod")
}
