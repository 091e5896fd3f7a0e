// Package identity implements kubelet TLS bootstrapping and certificate rotation. It obtains a kubelet's certificates
// through CertificateSigningRequests and renews them:
//
//	cert, err := identity.Open(dir, identity.Client, "rack-1", log) // loads the certificate of an earlier run
//	if !cert.Valid() {
//		err = cert.Obtain(ctx, c) // c authenticates with a bootstrap token, for example
//	}
//	err = cert.Run(ctx, agent) // blocks until ctx is done
//
// A kubelet has two certificates: a client certificate for the API server ([Client]) and a serving certificate
// ([Server]). Each private key is generated locally and never leaves the machine. A certificate and its key are stored
// together in one file, with mode 0600, which is replaced atomically.
//
// A [Certificate] is safe for concurrent use, but only one call to Run may be active at a time.
package identity
