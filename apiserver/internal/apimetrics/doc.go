// Package apimetrics implements the API server's /metrics and /metrics/slis, with the names and labels of kube-apiserver.
// Each server has its own registries.
package apimetrics

// Tested in apiserver.
