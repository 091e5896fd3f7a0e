package csi

import (
	"crypto/sha256"
	"fmt"
	"path"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
)

// Volume describes a CSI volume that a pod uses.
type Volume struct {
	Driver string
	Handle string // the driver's ID for the volume

	// Name is the name of the PersistentVolume or, for an inline volume, its name in the pod spec.
	Name      string
	Ephemeral bool // inline ephemeral volume, which the driver creates and deletes with the pod
	Attach    bool // must be attached to the node before it is mounted
	Block     bool // raw block volume: the pod gets a device instead of a file system

	AccessMode   corev1.PersistentVolumeAccessMode // empty means ReadWriteOnce
	FSType       string
	MountOptions []string
	ReadOnly     bool
	Group        string // fsGroup for the driver to apply, if it supports that

	// SELinuxContext is the SELinux label that the mount applies to every file in the volume. If it is empty, files
	// keep their own labels. All pods on a node must use the same label for a volume.
	SELinuxContext string
}

// Details holds additional arguments for the driver that may be slow to look up.
type Details struct {
	VolumeContext  map[string]string // returned when the volume was created
	PublishContext map[string]string // returned when the volume was attached
	PodContext     map[string]string // information about the pod
	StageSecrets   map[string]string
	PublishSecrets map[string]string
}

// Target returns the path, relative to the kubelet's root directory, at which v is published for the pod. The path is a
// directory, or a device for a block volume.
func (v *Volume) Target(pod types.UID) string {
	if v.Block {
		return path.Join("plugins/kubernetes.io/csi/volumeDevices/publish", v.Name, string(pod))
	}
	return path.Join("pods", string(pod), "volumes/kubernetes.io~csi", v.Name, "mount")
}

// staging returns the path at which a driver stages the volume for all pods of the node.
func (v *Volume) staging() string {
	if v.Block {
		return path.Join("plugins/kubernetes.io/csi/volumeDevices/staging", v.Name)
	}
	return path.Join("plugins/kubernetes.io/csi", v.Driver, fmt.Sprintf("%x", sha256.Sum256([]byte(v.Handle))), "globalmount")
}

// capability returns the volume's CSI VolumeCapability.
func (v *Volume) capability(can map[Capability]bool) *spec.VolumeCapability {
	options := v.MountOptions
	if v.SELinuxContext != "" { // quoted, as mount(8) requires for a value with commas
		options = append(slices.Clone(options), `context="`+v.SELinuxContext+`"`)
	}
	out := csivolume.Capability(csivolume.AccessMode(v.AccessMode, can[spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER]), v.Block, v.FSType, options)
	if mount := out.GetMount(); mount != nil && can[CanSetGroup] {
		mount.VolumeMountGroup = v.Group
	}
	return out
}
