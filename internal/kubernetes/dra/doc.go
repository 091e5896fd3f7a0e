// Package dra has the rules of Dynamic Resource Allocation that the controllers, the scheduler and the kubelet share: which claim
// belongs to a pod, and which taints apply to a device.
package dra

// Tested in internal/tests/controllers.
