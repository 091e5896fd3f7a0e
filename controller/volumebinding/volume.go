package volumebinding

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// volumeStep is the action for a volume.
type volumeStep struct {
	phase    corev1.PersistentVolumePhase // the new phase; empty leaves it unchanged
	message  string                       // the reason for Failed
	unbind   bool                         // unbind it, because its claim has another volume
	orphaned bool                         // its claim is gone, which must be confirmed first
	event    *event
	mismatch *event // about the claim
}

// planVolume decides the action for one volume. claim is the claim with the name in its claimRef, or nil. It is a pure function.
func planVolume(v *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) volumeStep {
	ref := v.Spec.ClaimRef
	switch {
	case ref == nil || ref.UID == "": // free, or reserved for a claim that has yet to bind
		return volumeStep{phase: corev1.VolumeAvailable}
	case claim == nil || claim.UID != ref.UID:
		return reclaim(v, true)
	case claim.Spec.VolumeName == v.Name:
		return volumeStep{phase: corev1.VolumeBound}
	case claim.Spec.VolumeName != "": // it has another volume
		if v.Annotations[persistent.ProvisionedBy] != "" && v.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
			return reclaim(v, false)
		}
		return volumeStep{phase: corev1.VolumeAvailable, unbind: true}
	case !persistent.SameVolumeMode(v, claim):
		return volumeStep{
			event:    warning("VolumeMismatch", "Cannot bind PersistentVolume to requested PersistentVolumeClaim %q due to incompatible volumeMode.", claim.Name),
			mismatch: warning("VolumeMismatch", "Cannot bind PersistentVolume %q to requested PersistentVolumeClaim due to incompatible volumeMode.", v.Name),
		}
	}
	return volumeStep{} // the claim completes the binding
}

// reclaim handles a volume that is no longer claimed.
func reclaim(v *corev1.PersistentVolume, orphaned bool) volumeStep {
	step := volumeStep{phase: corev1.VolumeReleased, orphaned: orphaned}
	if v.Status.Phase == corev1.VolumeFailed {
		return volumeStep{} // keep the failure visible
	}
	fail := func(reason, why string) {
		step.phase, step.message, step.event = corev1.VolumeFailed, why, warning(reason, "%s", why)
	}
	switch v.Spec.PersistentVolumeReclaimPolicy {
	case corev1.PersistentVolumeReclaimRecycle:
		fail("VolumeFailedRecycle", "No recycler plugin found for the volume!")
	case corev1.PersistentVolumeReclaimDelete:
		if v.Annotations[persistent.ProvisionedBy] == "" {
			fail("VolumeFailedDelete", "error getting deleter volume plugin for volume \""+v.Name+"\": no deletable volume plugin matched")
		}
	}
	return step
}
