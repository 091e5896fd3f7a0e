// Package wellknown has the users, groups and causes that have a meaning to the API server, in addition to those of Kubernetes.
package wellknown
