// Package clusterinfo implements the bootstrap signer controller. It signs the kube-public/cluster-info ConfigMap, so
// that a machine that has only a bootstrap token can discover and verify the cluster's CA:
//
//	err := clusterinfo.New(manager)
//
// For each bootstrap token with usage-bootstrap-signing, the controller adds the key jws-kubeconfig-ID to the
// ConfigMap. Its value is a detached JSON Web Signature (RFC 7515, appendix F) of the ConfigMap's kubeconfig, made with
// the token's secret. The key is removed when the token is deleted or expires. The controller does not create the
// ConfigMap, and does nothing while it is missing.
//
// See "Authenticating with Bootstrap Tokens" in the Kubernetes documentation.
package clusterinfo

// Tested in internal/tests/controllers.
