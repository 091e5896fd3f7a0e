// Package podrules has the rules of pods on which the controllers, the scheduler, the kubelet and the proxy must agree: which nodes a pod
// allows, which of its containers keep running, how its conditions change, and why it is not ready.
package podrules

// Tested in compat/placement, controller/internal/podset and scheduler/plugins.
