// Package podstate holds the kubelet's decisions about one pod. From the [Desired] and the [Observed] state, [Machine.Next] returns the
// next [Action], and [StatusInput.Status] the pod's status. Both are pure functions of their arguments.
//
// The kubelet carries out the actions with a container runtime. A [HollowPod] simulates them, for simulated nodes that link neither the
// kubelet nor gRPC. Package kubelet exports the Hollow types under aliases, so they are part of the API.
//
// The package does no I/O, starts no goroutines and has no locks.
package podstate
