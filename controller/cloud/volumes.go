package cloud

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// repeatBlocked is how often a ScaleDownBlocked event is repeated. Events expire after an hour.
const repeatBlocked = 30 * time.Minute

// blockedBy is a machine and a volume that blocks its removal.
type blockedBy struct{ providerID, volume string }

// keepVolumes removes from the view every machine whose removal could destroy a volume, and reports why.
func (r *nodeGroups) keepVolumes(v *view, now time.Time) {
	volumes := slices.DeleteFunc(r.volumes.List(), func(pv *corev1.PersistentVolume) bool {
		return !hasData(pv) || (pv.Spec.NodeAffinity == nil && localNode(pv) == "")
	})
	blocked := map[blockedBy]time.Time{}
	report := func(about kind.Instance, by blockedBy, message string) {
		if blocked[by] = r.blocked[by]; now.Sub(blocked[by]) >= repeatBlocked {
			blocked[by] = now
			r.recorder.Event(about, corev1.EventTypeNormal, "ScaleDownBlocked", "%s", message)
		}
	}
	v.candidates = slices.DeleteFunc(v.candidates, func(c *candidate) bool {
		if !c.underused(r.cfg.Utilization) {
			return false // it stays anyway
		}
		pv := volumeOn(c.node, volumes)
		if pv != nil && c.group.Size > c.group.Min {
			report(c.node, blockedBy{c.node.Spec.ProviderID, pv.Name}, "The node is underused but stays: "+holds(pv))
		}
		return pv != nil
	})
	v.late = slices.DeleteFunc(v.late, func(m late) bool {
		if m.id == "" || r.unused[m.id] {
			return false
		}
		pv := stranded(volumes, r.nodes.List()) // the machine may have been its node
		if pv != nil {
			report(pv, blockedBy{m.id, pv.Name}, fmt.Sprintf("Machine %s of group %s is not a node but stays: this volume has no node either, and may be on it", m.id, m.group.Name))
		}
		return pv != nil
	})
	r.blocked = blocked
}

// hasData reports whether a volume is claimed, is still to be reclaimed, or is meant to outlive its claim.
func hasData(pv *corev1.PersistentVolume) bool {
	return pv.Spec.ClaimRef != nil || pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain
}

// volumeOn returns a volume whose data would be lost with a node's machine, or nil.
func volumeOn(n *corev1.Node, volumes []*corev1.PersistentVolume) *corev1.PersistentVolume {
	for _, pv := range volumes {
		if hasData(pv) && storedOn(pv, n) {
			return pv
		}
	}
	return nil
}

// storedOn reports whether a volume is on a node's own disks. CSI drivers use topology keys of their own for that, with the node's name as the
// value. A disk that is only tied to a zone survives the node.
func storedOn(pv *corev1.PersistentVolume, n *corev1.Node) bool {
	if name := localNode(pv); name != "" {
		return name == n.Name
	}
	if len(requirements(pv)) == 0 || !persistent.VolumeReaches(pv, n) {
		return false
	}
	return tiedToNode(pv) || slices.ContainsFunc(requirements(pv), func(r corev1.NodeSelectorRequirement) bool {
		return r.Operator == corev1.NodeSelectorOpIn && (slices.Contains(r.Values, n.Name) || slices.Contains(r.Values, n.Labels[corev1.LabelHostname]))
	})
}

// stranded returns a volume that no node can reach and that may be on a machine's own disks, or nil.
func stranded(volumes []*corev1.PersistentVolume, nodes []*corev1.Node) *corev1.PersistentVolume {
	for _, pv := range volumes {
		zonal := !tiedToNode(pv) && !slices.ContainsFunc(requirements(pv), func(r corev1.NodeSelectorRequirement) bool {
			return !strings.HasSuffix(r.Key, "zone") && !strings.HasSuffix(r.Key, "region")
		})
		if !zonal && !slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return persistent.VolumeReaches(pv, n) }) {
			return pv
		}
	}
	return nil
}

// tiedToNode reports whether a volume is node-local by its source, or selects nodes by name.
func tiedToNode(pv *corev1.PersistentVolume) bool {
	return pv.Spec.Local != nil || pv.Spec.HostPath != nil || slices.ContainsFunc(requirements(pv), func(r corev1.NodeSelectorRequirement) bool {
		return r.Operator == corev1.NodeSelectorOpIn && (r.Key == corev1.LabelHostname || r.Key == metav1.ObjectNameField)
	})
}

// localNode returns the node of a volume from controller/localvolume, and "" for other volumes.
func localNode(pv *corev1.PersistentVolume) string {
	if csi := pv.Spec.CSI; csi != nil && csi.Driver == persistent.LocalVolumes {
		return csi.VolumeAttributes[persistent.LocalVolumeNode]
	}
	return ""
}

// requirements returns all requirements of a volume's node affinity.
func requirements(pv *corev1.PersistentVolume) (out []corev1.NodeSelectorRequirement) {
	if a := pv.Spec.NodeAffinity; a != nil && a.Required != nil {
		for _, term := range a.Required.NodeSelectorTerms {
			out = append(append(out, term.MatchExpressions...), term.MatchFields...)
		}
	}
	return out
}

// holds explains why a volume keeps its node.
func holds(pv *corev1.PersistentVolume) string {
	if ref := pv.Spec.ClaimRef; ref != nil && pv.Status.Phase != corev1.VolumeReleased {
		return fmt.Sprintf("it holds the local PersistentVolume %s of claim %s/%s", pv.Name, ref.Namespace, ref.Name)
	}
	return fmt.Sprintf("it holds the local PersistentVolume %s (reclaim policy %s) until that is deleted", pv.Name, pv.Spec.PersistentVolumeReclaimPolicy)
}
