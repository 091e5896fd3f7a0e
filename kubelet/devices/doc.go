// Package devices implements the node side of Dynamic Resource Allocation (DRA). It calls drivers to prepare the
// devices of ResourceClaims before the pods that use them start, and to unprepare the devices after those pods have
// terminated.
//
//	m, err := devices.New(root, "devices", drivers)
//	err = m.Prepare(ctx, pod.UID, claims)   // before the pod's sandbox is created
//	for _, d := range m.Of(pod.UID) { ... } // when its containers are created
//	err = m.Release(ctx, pod.UID)           // after its last process has exited
//
// A [Driver] either runs in process or, as in Kubernetes, is a separate process that registers through a socket in the
// directory of a [Registry]. External drivers use the pluginregistration v1 and DRAPlugin v1 gRPC services from
// k8s.io/kubelet. The kubelet deletes the node's ResourceSlices of an external driver that has been gone for 30 s.
//
// # Persistent state
//
// For each claim, a state file records which pods use it and which drivers to call once it is no longer in use. The
// file is written before a driver is called, so that a restarted kubelet can finish an interrupted operation. A driver
// may therefore be asked to repeat an operation, and both of its methods must be idempotent.
//
// # Concurrency
//
// [Manager] and [Registry] are safe for concurrent use. Operations on one claim are serialized. A driver that hangs
// does not block the claims of other drivers.
package devices
