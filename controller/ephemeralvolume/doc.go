// Package ephemeralvolume implements the controller for generic ephemeral volumes. For each pod volume that sets
// spec.volumes[].ephemeral, it creates a PersistentVolumeClaim named POD-VOLUME, which is owned by the pod and is
// deleted with it.
//
//	err := ephemeralvolume.New(manager)
//
// If a claim with that name exists but is not owned by the pod, it is left unchanged; the pod waits, and an event gives
// the reason. Names and behavior match Kubernetes.
package ephemeralvolume

// Tested in internal/tests/controllers.
