// Package certrotation obtains a certificate through a CertificateSigningRequest and renews it. Kubelets and the agents of
// custom kinds share it; package kubelet/identity describes the files and the concurrency rules.
package certrotation
