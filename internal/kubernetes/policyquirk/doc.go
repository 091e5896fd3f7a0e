// Package policyquirk lets the test kits copy a bug of kube-apiserver 1.37. A MutatingAdmissionPolicy that matches a built-in kind in a
// version other than the request's fails there, because the result is converted directly between the two versions. A control plane applies
// such a policy. The test kits do not, so that a test does not pass with a policy that fails on Kubernetes.
package policyquirk
