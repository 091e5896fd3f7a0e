package plugins

import (
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/internal/volumerules"
)

// NodeVolumeLimits filters out nodes on which a pod's volumes would exceed the attach limit of a CSI driver
// (spec.drivers[].allocatable in the CSINode). If the CSIDriver sets preventPodSchedulingIfMissing, it also filters out
// nodes on which the driver is not installed.
type NodeVolumeLimits struct {
	podsOnly

	claims      *controller.Informer[*corev1.PersistentVolumeClaim] // nil unless the units are pods
	volumes     *controller.Informer[*corev1.PersistentVolume]
	classes     *controller.Informer[*storagev1.StorageClass]
	hosts       *controller.Informer[*storagev1.CSINode]
	drivers     *controller.Informer[*storagev1.CSIDriver]
	attachments *controller.Informer[*storagev1.VolumeAttachment]
}

// Name implements scheduler.Plugin.
func (*NodeVolumeLimits) Name() string { return "NodeVolumeLimits" }

const attachmentsByNode = "scheduler-node"

// Inform implements scheduler.Informed.
func (p *NodeVolumeLimits) Inform(m *controller.Manager, changed func()) {
	p.claims, p.volumes = controller.InformerFor(m, kind.PersistentVolumeClaim), controller.InformerFor(m, kind.PersistentVolume)
	p.classes, p.hosts = controller.InformerFor(m, kind.StorageClass), controller.InformerFor(m, kind.CSINode)
	p.drivers, p.attachments = controller.InformerFor(m, kind.CSIDriver), controller.InformerFor(m, kind.VolumeAttachment)
	_ = p.attachments.AddIndex(attachmentsByNode, func(a *storagev1.VolumeAttachment) []string { return []string{a.Spec.NodeName} }) // before it runs
	p.hosts.OnChange(func(_, _ *storagev1.CSINode) { changed() })
	p.drivers.OnChange(func(_, _ *storagev1.CSIDriver) { changed() })
	p.attachments.OnChange(func(_, now *storagev1.VolumeAttachment) {
		if now == nil {
			changed()
		}
	})
}

// Requeue implements scheduler.Requeuer.
func (*NodeVolumeLimits) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.TargetAdded || e.Kind == scheduler.UnitGone
}

// volumesOf adds a pod's CSI volumes to a set. Inline volumes are not attached, and do not count.
func (p *NodeVolumeLimits) volumesOf(pod *corev1.Pod, to map[volumerules.Volume]bool) {
	for i := range pod.Spec.Volumes {
		name := persistent.ClaimOf(pod, &pod.Spec.Volumes[i])
		if name == "" {
			continue
		}
		if claim, ok := p.claims.Get(pod.Namespace, name); ok {
			if v := p.volumeOf(claim); v.Driver != "" && v.Driver != persistent.LocalVolumes {
				to[v] = true
			}
		}
	}
}

func (p *NodeVolumeLimits) volumeOf(c *corev1.PersistentVolumeClaim) volumerules.Volume {
	if c.Spec.VolumeName != "" {
		if v, ok := p.volumes.Get("", c.Spec.VolumeName); ok {
			if v.Spec.CSI == nil {
				return volumerules.Volume{}
			}
			return volumerules.Volume{Driver: v.Spec.CSI.Driver, ID: v.Spec.CSI.VolumeHandle}
		}
	}
	class, ok := p.classes.Get("", persistent.ClaimClass(c))
	if !ok {
		return volumerules.Volume{}
	}
	return volumerules.Volume{Driver: class.Provisioner, ID: "claim " + c.Namespace + "/" + c.Name}
}

// PreFilter implements scheduler.PreFilter.
func (p *NodeVolumeLimits) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if p.claims == nil || !claimsVolumes(c.Unit.Pod) {
		return nil
	}
	wanted := map[volumerules.Volume]bool{}
	p.volumesOf(c.Unit.Pod, wanted)
	scheduler.Save(c, wanted)
	return nil
}

// Filter implements scheduler.Filter.
func (p *NodeVolumeLimits) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	wanted, _ := scheduler.Load[map[volumerules.Volume]bool](c)
	if len(wanted) == 0 {
		return nil
	}
	host, ok := p.hosts.Get("", t.Name)
	for v := range wanted {
		if d, known := p.drivers.Get("", v.Driver); known && volumerules.DriverIsMissing(d, host) {
			return scheduler.Reject("%s CSI driver is not installed on the node", v.Driver)
		}
	}
	if !ok {
		return nil
	}
	limits := map[string]int{}
	for _, d := range host.Spec.Drivers {
		if d.Allocatable != nil && d.Allocatable.Count != nil {
			limits[d.Name] = int(*d.Allocatable.Count)
		}
	}
	if len(limits) == 0 {
		return nil
	}
	there := map[volumerules.Volume]bool{}
	for _, u := range t.Units {
		p.volumesOf(u.Pod, there)
	}
	if volumerules.ExceedsLimits(limits, there, p.attached(t.Name), wanted) {
		return scheduler.Reject("node(s) exceed max volume count")
	}
	return nil
}

// attached returns the volumes that are or will be attached to a node, whether or not a pod there uses them.
func (p *NodeVolumeLimits) attached(node string) map[volumerules.Volume]bool {
	out := map[volumerules.Volume]bool{}
	for _, a := range p.attachments.ByIndex(attachmentsByNode, node) {
		if v, ok := p.volumes.Get("", persistent.AttachedVolume(a)); ok && v.Spec.CSI != nil {
			out[volumerules.Volume{Driver: v.Spec.CSI.Driver, ID: v.Spec.CSI.VolumeHandle}] = true
		}
	}
	return out
}

// Group implements scheduler.Grouper.
func (*NodeVolumeLimits) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, !claimsVolumes(u.Pod)
}
