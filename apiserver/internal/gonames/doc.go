// Package gonames writes values as JSON under the names of their Go fields, all of them, rather than under those of the API. Kubernetes'
// error messages show values of objects in that form ({"MinAvailable":1,"Selector":null}), and so do ours:
//
//	field.Invalid(at, gonames.Of(spec), "minAvailable and maxUnavailable cannot be both set")
//
// Types of k8s.io/apimachinery (times, quantities, selectors) and scalars are written as they always are.
package gonames

// Tested in apiserver.
