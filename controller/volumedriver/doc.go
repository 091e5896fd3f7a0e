// Package volumedriver provisions, attaches, expands and deletes volumes through a Container Storage Interface (CSI)
// driver. It replaces the external-provisioner, external-attacher and external-resizer sidecars that are deployed with
// a driver in Kubernetes.
//
//	err := volumedriver.New(manager, volumedriver.Config{Name: "disks.example.com", Controller: disks})
//
// The driver is either an in-process implementation of the CSI Controller service or a separate process reached over
// gRPC. A driver that is deployed with its own sidecars does not need this package: the sidecars find the same objects,
// annotations and finalizers as in any Kubernetes cluster.
//
// # API objects
//
// For a claim whose StorageClass names the driver, the package creates a PersistentVolume with a node affinity for the
// topology that the driver reports. A claim can be cloned from another claim in the same namespace. If the driver's
// Identity service reports accessibility constraints, a claim waits until a node that its class allows has the driver's topology.
//
// StorageClass parameters with the prefix csi.storage.k8s.io/ are not passed to the driver. They set fstype and the
// Secrets for driver calls: provisioner-secret-name and provisioner-secret-namespace, and likewise for
// controller-publish, node-stage, node-publish, controller-expand and node-expand.
//
// A CSIDriver object is created if none exists. CSIStorageCapacity objects in kube-system report the driver's remaining
// capacity for each StorageClass.
//
// # Failure recovery
//
// Operations in progress are recorded in API objects, and their calls are repeated after a restart, so every call must
// be idempotent. A claim has a finalizer while the driver may be creating its volume, so that deleting the claim does
// not leak the volume. When a volume is reclaimed, the PersistentVolume is deleted first, and the data only once no
// claim can bind to it.
//
// If an operation may still be in progress, the driver must return one of the gRPC codes Unavailable, DeadlineExceeded,
// Aborted or Canceled.
//
// # Volume expansion
//
// An expansion in progress is completed before a new size is considered. A size that the driver rejects as infeasible
// is retried after ten minutes, or when the claim requests a different size, which may be smaller than the rejected
// size but must exceed the current capacity. If the volume also needs to be expanded on the node, the kubelet does
// that.
//
// # Volume attributes
//
// When a claim requests a different VolumeAttributesClass, the driver modifies the volume to match, and the claim's
// status then reports the new class.
//
// # Limitations
//
// Creating volume snapshots and restoring from them are not supported.
package volumedriver

// Tested in internal/tests/volumes.
