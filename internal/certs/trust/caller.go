package trust

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

// CertificateIDPrefix begins the credential ID of a client certificate.
const CertificateIDPrefix = "X509SHA256="

// GenerationExtra is the key of authn.User.Extra with the generation of a user who was once revoked.
const GenerationExtra = "authentication.keelson.dev/generation"

// KubeletTLS returns the TLS configuration of a kubelet's server. Client certificates are optional; package kubeletauth
// decides what a caller may do.
func KubeletTLS(serving func(*tls.ClientHelloInfo) (*tls.Certificate, error), roots func() *x509.CertPool) *tls.Config {
	current := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: serving, ClientCAs: roots(), ClientAuth: tls.VerifyClientCertIfGiven}, nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: current}
}

// Holder returns the user of a client certificate, for a server that does not know the revocations. The API server denies a
// SubjectAccessReview for that user if the certificate is revoked.
func Holder(roots *x509.CertPool, sent []*x509.Certificate) (authn.User, error) {
	leaf := sent[0]
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: PoolOf(sent[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return authn.User{}, err
	}
	if leaf.Subject.CommonName == "" {
		return authn.User{}, errors.New("the client certificate has no common name")
	}
	return authn.Authenticated(authn.User{Name: leaf.Subject.CommonName, Groups: slices.Clone(leaf.Subject.Organization), Extra: map[string][]string{
		authn.ExtraCredential: {fmt.Sprintf("%s%x", CertificateIDPrefix, sha256.Sum256(leaf.Raw))},
		GenerationExtra:       {fmt.Sprint(GenerationOf(leaf))},
	}}), nil
}

// GenerationOf returns a certificate's generation, which begins its serial number. A revocation gives the user a new one.
func GenerationOf(cert *x509.Certificate) uint32 {
	return uint32(new(big.Int).Rsh(cert.SerialNumber, 128).Uint64())
}

// RequireAPIServer fails unless a request was made with the API server's client certificate.
func RequireAPIServer(r *http.Request) error {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || r.TLS.PeerCertificates[0].Subject.CommonName != APIServerUser {
		return errors.New("only the API server may call a kubelet")
	}
	return nil
}
