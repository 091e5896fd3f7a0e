// Package csi mounts the volumes of a node's pods through Container Storage Interface (CSI) drivers.
//
//	drivers := csi.NewDrivers(watcher, own)
//	m, err := csi.New(csi.Config{Root: root, Dir: "csi", Drivers: drivers})
//	err = m.Mount(ctx, pod.UID, &volume, false, details) // before the pod's containers start
//	err = m.Release(ctx, pod.UID)                        // after its last process has exited
//
// A driver is either a separate process that registers through a socket, as in Kubernetes, or an in-process [Driver].
// Both are called over gRPC.
//
// # Persistent state
//
// For each volume, a state file records which pods use it and at which paths. The file is written before the driver is
// called, so that a restarted kubelet can finish an interrupted operation. A driver may therefore be asked to repeat an
// operation, which the CSI specification allows. Volumes that are still mounted when the kubelet starts are left
// untouched.
//
// Paths under the kubelet's root directory follow the Kubernetes layout; see [Volume.Target].
//
// # Concurrency
//
// [Manager] and [Drivers] are safe for concurrent use. Operations on one volume are serialized. A driver that hangs
// does not block the volumes of other drivers.
//
// # Limitations
//
// The package does not read API objects and does not attach volumes. The caller supplies all the information that a
// driver needs.
package csi

// Tested in internal/tests/volumes.
