// Package laterfields finds the fields that k8s.io/api has and the served Kubernetes release lacks. An application may be built with
// a later k8s.io/api than Keelson's go.mod names. Its server still has the API of the checked-in schemas, and drops those fields.
//
//	later := laterfields.Of(reflect.TypeFor[*corev1.Pod]()) // nil with the k8s.io/api of go.mod
//	paths := later.Drop(pod)                                // spec.podNetwork
//
// It also finds them where an application's type contains a type of Kubernetes. A [Finder] is immutable and safe for concurrent use.
package laterfields

// Tested in apiserver.
