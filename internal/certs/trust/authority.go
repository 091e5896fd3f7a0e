package trust

import (
	"crypto/x509"
	"encoding/pem"
)

const (
	// APIServerUser is the common name that the API server presents to kubelets, which trust no other.
	APIServerUser = "keelson-apiserver"

	// ServerName is a name in every control plane's serving certificate, whatever its address.
	ServerName = "kubernetes.default.svc"
)

// Nodes and agents get the trusted CAs as a ConfigMap in kube-public, over the connection that they already have. No stored
// object can have its name, so the permission to write ConfigMaps does not let anyone add a CA.
const (
	// MapName is followed by the hash of the CA that issued the caller's serving certificate, if the caller trusts that CA.
	MapName = "keelson:trust:"

	AnchorsKey = "ca.crt" // the key of the CAs in PEM, the issuing one first
	FormerKey  = "former" // the key of the hashes of retired CAs, one per line
)

// ParseCertificates returns the certificates in PEM data, up to the first that is corrupt.
func ParseCertificates(data []byte) (certs []*x509.Certificate) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			break
		}
		certs = append(certs, cert)
	}
	return certs
}

// PoolOf returns a pool of certificates.
func PoolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}
