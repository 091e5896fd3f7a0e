// Package volumeattachment implements the attach/detach controller, which decides which volumes are attached to which
// nodes, as in kube-controller-manager.
//
//	err := volumeattachment.New(manager)
//
// # Attaching and detaching
//
// When a scheduled pod uses a CSI volume, the controller creates a VolumeAttachment, unless the driver's CSIDriver
// object specifies that attaching is not required. The driver's attacher, either a sidecar or package volumedriver,
// attaches the volume and reports this in the VolumeAttachment's status. The controller then adds the volume to the
// node's status.volumesAttached. The kubelet adds a volume to status.volumesInUse before it checks volumesAttached, and
// keeps it there while the volume is mounted.
//
// A volume is detached when no pod on the node uses it and it is no longer in volumesInUse. The controller deletes the
// VolumeAttachment, which remains until the driver has detached the volume. The controller checks volumesInUse in the
// same write that removes the volume from volumesAttached, so a kubelet that is about to mount the volume either
// prevents the detach or observes it.
//
// A volume is identified by its driver and handle, so PersistentVolumes that share both share their attachments. Deleting
// or replacing a PersistentVolume object does not detach a volume that is in use.
//
// # Node failures
//
// A node that is not ready or has been deleted cannot report that it has unmounted a volume. The volume is
// force-detached after no pod has needed it for six minutes, or immediately if the node has the
// node.kubernetes.io/out-of-service taint. The six minutes start again when a new control plane takes over.
//
// # Single-node volumes
//
// A volume that has only single-node access modes is not attached to a second node until it has been detached from the
// first. The waiting pod gets a FailedAttachVolume event that names the pods using the volume.
//
// # Concurrency
//
// Each reconcile handles one volume on all nodes and decides from API objects alone, so the next reconcile can complete
// one that was interrupted.
package volumeattachment

// Tested in internal/tests/volumes.
