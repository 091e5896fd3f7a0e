// Package credentialprovider runs the executables that give a node credentials for image registries, such as ecr-credential-provider
// (https://kubernetes.io/docs/tasks/administer-cluster/kubelet-credential-provider/).
//
// It reads a CredentialProviderConfig of kubelet.config.k8s.io/v1 and speaks credentialprovider.kubelet.k8s.io/v1. Other versions and tokenAttributes are
// rejected. Responses are cached in memory. [Providers] is safe for concurrent use; each provider runs once at a time, for one minute at most.
package credentialprovider

// Tested in kubelet.
