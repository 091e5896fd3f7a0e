// Package deviceplugin is the kubelet's side of the device plugin API v1beta1
// (https://kubernetes.io/docs/concepts/extend-kubernetes/compute-storage-net/device-plugins/).
//
// A plugin registers an extended resource and reports its devices. [Manager.Allocate] assigns devices to a pod before its sandbox is created,
// [Manager.Prepare] returns what a container needs to use them, and [Manager.Release] frees them.
//
// Resources and assignments are checkpointed. While a plugin is away, its pods keep running and their containers can restart, unless the plugin requires
// PreStartContainer; its devices are not allocatable, and after five minutes no longer count as capacity. A resource is never forgotten, so a pod that
// requests it waits for the plugin rather than starting without a device.
//
// A [Manager] is safe for concurrent use. A plugin that hangs delays only the pods that request its resource.
package deviceplugin

// Tested in kubelet.
