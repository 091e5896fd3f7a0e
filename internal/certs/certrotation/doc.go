// Package certrotation obtains a certificate through a CertificateSigningRequest and renews it. Kubelets and the agents of
// custom kinds share it.
//
// Each private key is generated locally and never leaves the machine. A certificate and its key are stored together in one file, with mode
// 0600, which is replaced atomically. A [Certificate] is safe for concurrent use, but only one call to Run may be active at a time.
package certrotation

// Tested in agent and internal/tests/e2e.
