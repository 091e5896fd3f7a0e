// Package podrules has the rules of pods on which the controllers, the scheduler, the kubelet and the proxy must agree: which nodes a pod
// allows, which of its containers keep running, how its conditions change, and why it is not ready.
//
// Its tests are in those packages, and in compat/placement, which compares it with Kubernetes.
package podrules
