package clusterpki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

const (
	// KubeletName is the only name in the serving certificate of a kubelet whose node name may be another server's.
	KubeletName = "_node.keelson.invalid"

	// NodeUserPrefix is followed by a node's name in the common name of its certificates.
	NodeUserPrefix = "system:node:"

	localKubeletUser = "system:node" // of kubelets in the control plane's process
)

// KubeletTLS returns the TLS configuration of a kubelet's server. Client certificates are optional; package kubeletauth
// decides what a caller may do.
func KubeletTLS(serving func(*tls.ClientHelloInfo) (*tls.Certificate, error), roots func() *x509.CertPool) *tls.Config {
	current := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: serving, ClientCAs: roots(), ClientAuth: tls.VerifyClientCertIfGiven}, nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: current}
}

// KubeletServerTLS returns the TLS configuration for a kubelet in the control plane's process.
func (c *Credentials) KubeletServerTLS(hosts ...string) (*tls.Config, error) {
	cert, err := c.newLeaf(pki.Request{CommonName: localKubeletUser, Hosts: hosts}, byClusterCA)
	if err != nil {
		return nil, fmt.Errorf("kubelet serving certificate: %w", err)
	}
	return KubeletTLS(cert.ForServer, c.Pool), nil
}

// KubeletClientTLS returns the TLS configuration for calls to kubelets and agents. Set ServerName to the node's name. Its
// VerifyConnection does all verification, since the CAs change: a replacement must call it.
func (c *Credentials) KubeletClientTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, GetClientCertificate: c.kubeletClient.ForClient,
		InsecureSkipVerify: true, VerifyConnection: c.verifyKubelet, //nolint:gosec // verifyKubelet verifies
	}
}

func (c *Credentials) verifyKubelet(conn tls.ConnectionState) error {
	s, leaf := c.state.Load(), conn.PeerCertificates[0]
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: s.pool, Intermediates: poolOf(conn.PeerCertificates[1:])}); err != nil {
		return err
	}
	switch name := leaf.Subject.CommonName; {
	case s.isRevoked(leaf):
		return fmt.Errorf("the serving certificate of %s is revoked", name)
	case name == NodeUserPrefix+conn.ServerName:
		return nil
	case conn.ServerName == "" && name == localKubeletUser: // TLS has no server name for a node that is named like an IP address
		return nil
	}
	return leaf.VerifyHostname(conn.ServerName)
}

// Holder returns the user of a client certificate, for a server that does not know the revocations. The API server denies a
// SubjectAccessReview for that user if the certificate is revoked.
func Holder(roots *x509.CertPool, sent []*x509.Certificate) (authn.User, error) {
	leaf := sent[0]
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: poolOf(sent[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return authn.User{}, err
	}
	if leaf.Subject.CommonName == "" {
		return authn.User{}, errors.New("the client certificate has no common name")
	}
	return authn.Authenticated(authn.User{Name: leaf.Subject.CommonName, Groups: slices.Clone(leaf.Subject.Organization), Extra: map[string][]string{
		authn.ExtraCredential: {fmt.Sprintf("%s%x", certificateIDPrefix, sha256.Sum256(leaf.Raw))},
		generationExtra:       {fmt.Sprint(generationOf(leaf))},
	}}), nil
}

// HolderRevoked reports whether a user from Holder has a revoked certificate. A user of the same name with a certificate of
// another CA has no generation, and is not revoked.
func (c *Credentials) HolderRevoked(user authn.User) bool {
	return len(user.Extra[generationExtra]) > 0 && c.Revoked(user)
}

// RequireAPIServer fails unless a request was made with the API server's client certificate.
func RequireAPIServer(r *http.Request) error {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || r.TLS.PeerCertificates[0].Subject.CommonName != APIServerUser {
		return errors.New("only the API server may call a kubelet")
	}
	return nil
}
