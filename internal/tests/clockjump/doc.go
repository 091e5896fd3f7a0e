// Package clockjump tests a cluster of real processes whose wall clock jumps. It never sets the machine's clock.
//
// On linux/amd64 the Go runtime reads both clocks through one function pointer into the vDSO. This package points it at a shim that adds an offset
// to the wall clock and leaves the monotonic clock alone. The offset is in a file that the test, the cluster and its pod supervisors all map, so they
// jump at the same moment, as the processes of one machine do. File times and programs not written in Go keep the real time.
//
// The shim depends on internals of the runtime. TestShift fails if a Go release changes them. Only this package's tests use it.
package clockjump
