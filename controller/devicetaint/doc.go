// Package devicetaint implements the device taint eviction controller for Dynamic Resource Allocation (DRA). It evicts
// pods that use a device with a NoExecute taint, whether the taint comes from the device's ResourceSlice or from a
// DeviceTaintRule.
//
//	err := devicetaint.New(manager)
//
// A toleration in the request that allocated the device prevents the eviction, or delays it until tolerationSeconds
// after the taint was added. An evicted pod gets the DisruptionTarget condition and an event, and is deleted with its
// normal grace period.
//
// Names and behavior match Kubernetes, with two exceptions: a toleration with no effect also tolerates NoExecute, as
// the API documentation specifies, and the status of a DeviceTaintRule is left empty.
package devicetaint

// Tested in internal/tests/controllers.
