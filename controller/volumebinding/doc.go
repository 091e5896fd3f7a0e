// Package volumebinding binds PersistentVolumeClaims to PersistentVolumes, like the persistent volume binder of
// kube-controller-manager.
//
//	err := volumebinding.New(manager)
//
// # Claims
//
// A claim is bound to the volume that is reserved for it, to the volume that it names, or to the smallest available
// volume of its class that satisfies it. If there is none, a volume is provisioned
// dynamically: the controller sets the volume.kubernetes.io/storage-provisioner annotation on the claim to the
// provisioner of its StorageClass, and that provisioner creates a PersistentVolume whose claimRef refers to the claim.
// Any Kubernetes provisioner works; Keelson includes controller/localvolume.
//
// With the volumeBindingMode WaitForFirstConsumer, binding and provisioning wait until the scheduler has chosen a
// volume, or a node for the first pod that uses the claim (the volume.kubernetes.io/selected-node annotation). A claim
// without a class is assigned the default StorageClass, even if that class is created later.
//
// # Volumes
//
// A volume whose claim has been deleted is Released. With the reclaim policy Retain, it keeps that phase and its data
// until its claimRef is removed. With Delete, its provisioner deletes it. A claim becomes Lost if its volume is
// deleted, or if two claims name the same volume and the other claim was bound first.
//
// # Ordering and failure recovery
//
// A binding takes four writes: the volume's claimRef and phase, and then the claim's volumeName and phase. Each write
// is made only if it is still needed, and the first fails if another claim has taken the volume in the meantime. If the
// controller stops partway, the next one completes the binding. Before it releases a volume or marks a claim as Lost,
// the controller confirms with the API server that the other object is really gone.
//
// # Limitations
//
// The controller does not create or delete storage itself. A released volume becomes Failed, with an explanatory event,
// if its reclaim policy is Delete but it has no provisioner, or if its policy is the deprecated Recycle. Expanding a
// claim is left to the volume's driver, as an ExternalExpanding event reports.
package volumebinding

// Tested in internal/tests/volumes.
