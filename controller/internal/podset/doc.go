// Package podset has what the built-in controllers of pods share: the pods and ControllerRevisions of a workload, its scale, and the
// pods on a node.
package podset

// Tested in internal/tests/controllers.
