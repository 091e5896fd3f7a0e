// Package jsonvalue compares and decodes the values that unstructured objects consist of: map[string]any, []any, string, int64, float64,
// bool and nil. It gives the results of reflect.DeepEqual and sigs.k8s.io/json without reflection, and leaves unusual input to them.
// All functions are safe for concurrent use.
package jsonvalue

// Tested in apiserver.
