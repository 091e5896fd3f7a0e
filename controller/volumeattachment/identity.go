package volumeattachment

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// A volume is identified by its driver and handle: any number of PersistentVolumes can describe it, and they can be deleted or
// replaced while it is attached. The key of a reconcile is therefore the volume's name in the status of nodes.
//
// An attachment contains the handle only as a hash, in its name. It is a stray if neither its PersistentVolume nor its node's
// status reveals the handle. The key of a stray is its own name.

// nameOf returns the name of a CSI PersistentVolume in the status of nodes.
func nameOf(v *corev1.PersistentVolume) string {
	return string(persistent.AttachedName(v.Spec.CSI.Driver, v.Spec.CSI.VolumeHandle))
}

// namesOn returns the volumes that a node reports as attached or in use.
func namesOn(n *corev1.Node) []string {
	var names []string
	for _, v := range n.Status.VolumesAttached {
		names = append(names, string(v.Name))
	}
	for _, name := range n.Status.VolumesInUse {
		names = append(names, string(name))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// attachmentName returns the name of a volume's attachment to a node.
func attachmentName(volume, node string) string {
	driver, handle, _ := strings.Cut(strings.TrimPrefix(volume, "kubernetes.io/csi/"), "^")
	return persistent.AttachmentName(driver, handle, node)
}

// isFor reports whether an attachment's name was derived from a volume's.
func isFor(a *storagev1.VolumeAttachment, volume string) bool {
	return a.Name == attachmentName(volume, a.Spec.NodeName)
}

// generated reports whether a name has the form of persistent.AttachmentName.
func generated(name string) bool {
	digest, ok := strings.CutPrefix(name, "csi-")
	sum, err := hex.DecodeString(digest)
	return ok && err == nil && len(sum) == sha256.Size
}

// source returns the PersistentVolume that an attachment refers to, or nil if that is missing or describes another volume by now.
func (r *reconciler) source(a *storagev1.VolumeAttachment) *corev1.PersistentVolume {
	v, ok := r.volumes.Get("", persistent.AttachedVolume(a))
	isCSI := ok && v.Spec.CSI != nil
	if !isCSI || (generated(a.Name) && !isFor(a, nameOf(v))) {
		return nil
	}
	return v
}

// identify returns the volume of an attachment, or "" for a stray.
func (r *reconciler) identify(a *storagev1.VolumeAttachment) string {
	if v := r.source(a); v != nil {
		return nameOf(v)
	}
	if n, ok := r.nodes.Get("", a.Spec.NodeName); ok {
		for _, name := range namesOn(n) {
			if isFor(a, name) {
				return name
			}
		}
	}
	return ""
}

func (r *reconciler) keysOfAttachment(a *storagev1.VolumeAttachment) []controller.Key {
	keys := []controller.Key{{Name: a.Name}} // also after it was identified, to forget the stray
	if name := r.identify(a); name != "" {
		return append(keys, controller.Key{Name: name})
	}
	for _, v := range r.volumes.List() { // pods of another PersistentVolume may be waiting for the stray to go
		if v.Spec.CSI != nil && v.Spec.CSI.Driver == a.Spec.Attacher && isFor(a, nameOf(v)) {
			return append(keys, controller.Key{Name: nameOf(v)})
		}
	}
	return keys
}

// keysOfVolume includes the attachments that refer to an earlier PersistentVolume of the same name.
func (r *reconciler) keysOfVolume(v *corev1.PersistentVolume) []controller.Key {
	var keys []controller.Key
	if v.Spec.CSI != nil {
		keys = append(keys, controller.Key{Name: nameOf(v)})
	}
	for _, a := range r.attachments.ByIndex(byVolume, v.Name) {
		if r.source(a) == nil {
			keys = append(keys, r.keysOfAttachment(a)...)
		}
	}
	return keys
}

func (r *reconciler) keysOfClaim(c *corev1.PersistentVolumeClaim) []controller.Key {
	if c.Spec.VolumeName == "" {
		return nil
	}
	v, ok := r.volumes.Get("", c.Spec.VolumeName)
	if !ok {
		v = &corev1.PersistentVolume{}
		v.Name = c.Spec.VolumeName
	}
	return r.keysOfVolume(v)
}

// attachmentsOf returns the attachments of a key, sorted by name. Of s, it reads the pods and nodes.
func (r *reconciler) attachmentsOf(key controller.Key, s *state) []*storagev1.VolumeAttachment {
	if a, ok := r.attachments.Get("", key.Name); ok {
		if !generated(a.Name) || persistent.AttachedVolume(a) == "" || r.identify(a) != "" {
			return nil // a stray that a client created is that client's to delete
		}
		return []*storagev1.VolumeAttachment{a}
	}
	found := map[string]*storagev1.VolumeAttachment{}
	for _, v := range r.volumes.ByIndex(byHandle, key.Name) {
		for _, a := range r.attachments.ByIndex(byVolume, v.Name) {
			if !generated(a.Name) || isFor(a, key.Name) {
				found[a.Name] = a
			}
		}
	}
	for node := range s.nodes {
		if a, ok := r.attachments.Get("", attachmentName(key.Name, node)); ok && persistent.AttachedVolume(a) != "" {
			found[a.Name] = a
		}
	}
	if s.exclusive && len(found) == 0 { // it is about to be attached, and a stray on any node must prevent that
		for _, a := range r.attachments.List() {
			if isFor(a, key.Name) {
				found[a.Name] = a
			}
		}
	}
	var out []*storagev1.VolumeAttachment
	for _, name := range slices.Sorted(maps.Keys(found)) {
		out = append(out, found[name])
	}
	return out
}

// held reports whether a pod on an attachment's node uses the volume, even if its claim or the claim's PersistentVolume is missing or
// unbound, as while such an object is being replaced.
func (r *reconciler) held(a *storagev1.VolumeAttachment) bool {
	return slices.ContainsFunc(r.placed.On(a.Spec.NodeName), func(p *corev1.Pod) bool {
		return uses(p) && slices.ContainsFunc(p.Spec.Volumes, func(vol corev1.Volume) bool {
			claim := persistent.ClaimOf(p, &vol)
			c, ok := r.claims.Get(p.Namespace, claim)
			if !ok || c.Spec.VolumeName == "" {
				return a.Status.Attached && wasBound(r.source(a), p.Namespace, claim)
			}
			v, ok := r.volumes.Get("", c.Spec.VolumeName)
			if !ok {
				return c.Spec.VolumeName == persistent.AttachedVolume(a)
			}
			return a.Status.Attached && v.Spec.CSI != nil && isFor(a, nameOf(v))
		})
	})
}

// wasBound reports whether a PersistentVolume, which may be nil, refers to a claim of that name.
func wasBound(v *corev1.PersistentVolume, namespace, claim string) bool {
	if v == nil || v.Spec.ClaimRef == nil {
		return false
	}
	return v.Spec.ClaimRef.Namespace == namespace && v.Spec.ClaimRef.Name == claim
}
