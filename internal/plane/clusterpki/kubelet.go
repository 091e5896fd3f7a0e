package clusterpki

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/trust"
)

const (
	// KubeletName is the only name in the serving certificate of a kubelet whose node name may be another server's.
	KubeletName = "_node.keelson.invalid"

	// NodeUserPrefix is followed by a node's name in the common name of its certificates.
	NodeUserPrefix = "system:node:"

	localKubeletUser = "system:node" // of kubelets in the control plane's process
)

// KubeletServerTLS returns the TLS configuration for a kubelet in the control plane's process.
func (c *Credentials) KubeletServerTLS(hosts ...string) (*tls.Config, error) {
	cert, err := c.newLeaf(pki.Request{CommonName: localKubeletUser, Hosts: hosts}, byClusterCA)
	if err != nil {
		return nil, fmt.Errorf("kubelet serving certificate: %w", err)
	}
	return trust.KubeletTLS(cert.ForServer, c.Pool), nil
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
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: s.pool, Intermediates: trust.PoolOf(conn.PeerCertificates[1:])}); err != nil {
		return err
	}
	if err := c.checkEnrolled(leaf); err != nil {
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

// HolderRevoked reports whether a user from Holder has a revoked certificate. A user of the same name with a certificate of
// another CA has no generation, and is not revoked.
func (c *Credentials) HolderRevoked(user authn.User) bool {
	return len(user.Extra[trust.GenerationExtra]) > 0 && c.Revoked(user)
}
