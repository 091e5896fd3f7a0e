// Package localvolume is a dynamic provisioner of local PersistentVolumes, backed by directories that Keelson's kubelet
// manages. It needs no external driver, no privileges and no storage server.
//
//	err := localvolume.New(manager, localvolume.Config{Remove: func(ctx context.Context, node *corev1.Node, volume string) error { ... }})
//
// It handles StorageClasses whose provisioner is local.keelson.dev. They must use the volumeBindingMode
// WaitForFirstConsumer: the scheduler chooses a node for the first pod that uses a claim, and the volume is provisioned
// there with a node affinity, so that later pods are scheduled to their data.
//
// # Volume lifecycle
//
// The controller only writes API objects. The kubelet creates the directory under its own root directory when the
// volume is first mounted. When the claim is gone and the reclaim policy is Delete, the controller calls Config.Remove
// to have the kubelet delete the directory. A finalizer keeps the PersistentVolume until then.
//
// While a node is unreachable, its volumes stay in the Released phase with a VolumeFailedDelete event that gives the
// reason, and they are deleted when the node returns. If the node is lost permanently, remove the finalizer by hand.
//
// # Size limits
//
// Where the kubelet can enforce a volume's size (see docs/volumes.md for the requirements), writes beyond it fail with
// "disk quota exceeded" or "no space left on device". On ext4, processes with CAP_SYS_RESOURCE are exempt. A process
// can also exclude its files from the quota, unless its pod sets hostUsers: false.
//
// When a claim is expanded, the new limit applies within a minute. An existing volume without a limit gets one when its
// next pod starts, provided that its contents fit and consist only of regular files and directories.
//
// # Design
//
// The volumes are CSI volumes, identified by a driver and a handle rather than by a path. Only the kubelet knows its
// root directory, which may move. And if a different kubelet implementation receives the pod, it reports a missing
// driver, whereas for a path it would silently create an empty directory.
//
// Deletion is an explicit request to the kubelet for two reasons. A kubelet may read only the volumes that its own pods
// use. And a volume's absence from the API must never cause data to be deleted, because a control plane restored from a
// backup does not know about volumes created after the backup.
//
// # Limitations
//
// The controller only records a claim's size; the kubelet enforces it where the file system allows. A claim can be
// expanded if its class sets allowVolumeExpansion.
//
// A volume is accessible from one node only, and its data is not copied elsewhere if that node is lost. Multi-node
// access modes, block volumes, selectors, data sources and mount options are rejected with a ProvisioningFailed event
// on the claim.
package localvolume

// Tested in internal/tests/controllers.
