package persistent

import (
	"crypto/sha256"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
)

// AttachmentName returns the name of the VolumeAttachment for a CSI volume on a node. Kubelets, both Keelson's and
// upstream's, look up the attachment by this name.
func AttachmentName(driver, handle, node string) string {
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(handle+driver+node)))
}

// AttachedName returns the name under which a CSI volume appears in a Node's status.volumesInUse and
// status.volumesAttached.
func AttachedName(driver, handle string) corev1.UniqueVolumeName {
	return corev1.UniqueVolumeName("kubernetes.io/csi/" + driver + "^" + handle)
}

// AttachedVolume returns the name of the PersistentVolume that a VolumeAttachment refers to, or "" if the attachment
// has an inline volume spec.
func AttachedVolume(a *storagev1.VolumeAttachment) string {
	if name := a.Spec.Source.PersistentVolumeName; name != nil {
		return *name
	}
	return ""
}
