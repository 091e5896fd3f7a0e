package plugins

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/internal/volumerules"
)

// VolumeZone filters out nodes that are not in the zones and regions named by the labels of a pod's PersistentVolumes.
// Volumes normally express this through node affinity; the labels are found on legacy and manually created volumes.
type VolumeZone struct {
	podsOnly

	claims  *controller.Informer[*corev1.PersistentVolumeClaim] // nil unless the units are pods
	volumes *controller.Informer[*corev1.PersistentVolume]
}

// Name implements scheduler.Plugin.
func (*VolumeZone) Name() string { return "VolumeZone" }

// Inform implements scheduler.Informed. It reports only changes to the zone labels of volumes. A pod that waits for any
// other change to a claim or volume is requeued by [VolumeBinding].
func (p *VolumeZone) Inform(m *controller.Manager, changed func()) {
	p.claims, p.volumes = controller.InformerFor(m, kind.PersistentVolumeClaim), controller.InformerFor(m, kind.PersistentVolume)
	p.volumes.OnChange(func(old, now *corev1.PersistentVolume) {
		if old != nil && now != nil && !slices.EqualFunc(volumerules.ZonesOf(old), volumerules.ZonesOf(now), volumerules.ZoneLabel.Equal) {
			changed()
		}
	})
}

// Requeue implements scheduler.Requeuer.
func (*VolumeZone) Requeue(_ *scheduler.Unit, e scheduler.Event) bool { return nodeChanged(e) }

// PreFilter implements scheduler.PreFilter. It skips missing and unbound claims, which [VolumeBinding] handles.
func (p *VolumeZone) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if p.claims == nil || !claimsVolumes(c.Unit.Pod) {
		return nil
	}
	var zones []volumerules.ZoneLabel
	for i := range c.Unit.Pod.Spec.Volumes {
		name := persistent.ClaimOf(c.Unit.Pod, &c.Unit.Pod.Spec.Volumes[i])
		if name == "" {
			continue
		}
		if claim, ok := p.claims.Get(c.Unit.Pod.Namespace, name); ok && claim.Spec.VolumeName != "" {
			if v, ok := p.volumes.Get("", claim.Spec.VolumeName); ok {
				zones = append(zones, volumerules.ZonesOf(v)...)
			}
		}
	}
	scheduler.Save(c, zones)
	return nil
}

// Filter implements scheduler.Filter.
func (*VolumeZone) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if zones, _ := scheduler.Load[[]volumerules.ZoneLabel](c); !volumerules.InZones(zones, t.Node.Labels) {
		return scheduler.RejectForGood("node(s) had no available volume zone")
	}
	return nil
}

// Group implements scheduler.Grouper.
func (*VolumeZone) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, !claimsVolumes(u.Pod)
}
