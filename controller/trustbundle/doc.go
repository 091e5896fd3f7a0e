// Package trustbundle publishes the CA of the API server's serving certificate as a ClusterTrustBundle with the signer
// name kubernetes.io/kube-apiserver-serving. Pods can mount the bundle through a projected volume.
//
//	err := trustbundle.New(manager, authority)
//
// Other bundles with that signer name are deleted, because they belong to a former CA. Names and behavior match
// kube-controller-manager.
package trustbundle

// Tested in internal/tests/controllers.
