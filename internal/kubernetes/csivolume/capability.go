package csivolume

import (
	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
)

// Capability returns a volume's CSI capability for one access mode.
func Capability(mode csi.VolumeCapability_AccessMode_Mode, block bool, fsType string, options []string) *csi.VolumeCapability {
	out := &csi.VolumeCapability{AccessMode: &csi.VolumeCapability_AccessMode{Mode: mode}}
	if block {
		out.AccessType = &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}
	} else {
		out.AccessType = &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{FsType: fsType, MountFlags: options}}
	}
	return out
}

// AccessMode translates a Kubernetes access mode. Only drivers that count the writers on a node can distinguish one pod from several.
func AccessMode(m corev1.PersistentVolumeAccessMode, counts bool) csi.VolumeCapability_AccessMode_Mode {
	switch {
	case m == corev1.ReadWriteMany:
		return csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	case m == corev1.ReadOnlyMany:
		return csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	case !counts:
		return csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
	case m == corev1.ReadWriteOncePod:
		return csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	}
	return csi.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER
}
