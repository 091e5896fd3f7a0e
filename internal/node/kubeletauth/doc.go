// Package kubeletauth authenticates and authorizes requests to a kubelet's server, as described in "Kubelet authentication/authorization"
// in the Kubernetes documentation.
//
// The API server's client certificate may do everything. Any other caller needs a client certificate of the cluster's CA or a bearer token,
// and RBAC permission for the subresource of the Node that the path belongs to. The API server is asked on every request, so that a
// revocation takes effect at once. Only while it cannot respond is a recent decision used instead, and only for metrics, statistics and
// health checks, so that monitoring survives an outage of the control plane.
//
// Unlike upstream, /healthz itself serves a request without credentials, as the API server's does: watchdogs have none.
package kubeletauth
