// Package certificate carries CertificateSigningRequests from the request to the certificate: it approves those of node agents that may
// have one, signs what was approved, and deletes what is old.
//
//	err := certificate.New(manager, certificate.Config{Authority: ca, Allowed: ask})
//
// # Signers
//
// It signs for kubernetes.io/kube-apiserver-client, kubernetes.io/kube-apiserver-client-kubelet and kubernetes.io/kubelet-serving.
// What each of them may be asked for are upstream's rules (the Certificate Signing Requests page of the Kubernetes documentation); a
// request that breaks them gets the condition Failed. An imported cluster may have requests to kubernetes.io/legacy-unknown, for which nobody can ask any more:
// these may ask for any usage, as upstream. Config.Signers adds custom signers. Requests to other signers are left to whoever signs for those.
//
// # Approval
//
// People approve with kubectl certificate approve. By itself the controller approves only client certificates of node agents, and only
// when Config.Allowed says that the one who asks may create certificatesigningrequests/nodeclient, or selfnodeclient for a node
// that renews its own. With Config.Hosts, agents also get certificates to serve with, for the name of their node alone.
//
// # Cleaning
//
// A request goes an hour after it was signed, denied or failed, and a day after it was made or approved and nothing came of it. [NewPodRequests] does the
// same for PodCertificateRequests, which go after a quarter of an hour.
package certificate

// Tested in internal/tests/controllers.
