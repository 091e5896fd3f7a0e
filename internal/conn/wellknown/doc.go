// Package wellknown has the users, groups, causes, headers and paths that have a meaning to the API server, in addition to those of
// Kubernetes.
package wellknown
