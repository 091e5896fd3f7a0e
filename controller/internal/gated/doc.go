// Package gated makes the built-in kinds obey kube-apiserver's feature gates. It wraps their strategies: a gate that is
// off drops its fields before the kind sees them, and a gate that is on restores what the kind dropped, and validates it.
//
// Upstream keeps a disabled field in an object that already has it. Here the next write drops it.
package gated

// Tested in controller/controllertest/assets and controller/fake.
