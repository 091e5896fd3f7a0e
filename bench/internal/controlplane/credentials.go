package controlplane

import (
	"crypto/tls"

	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

// Credentials are shared by all servers and the client of a run.
type Credentials struct {
	CA            *pki.CA
	Server, Admin *pki.Pair
}

// NewCredentials creates a CA, a certificate for servers on loopback, and a client certificate with all permissions.
func NewCredentials() (c *Credentials, err error) {
	c = &Credentials{}
	if c.CA, err = pki.NewCA("bench", 0); err != nil {
		return nil, err
	}
	if c.Server, err = c.CA.Issue(pki.Request{CommonName: "bench", Hosts: []string{"localhost", "127.0.0.1"}}); err != nil {
		return nil, err
	}
	c.Admin, err = c.CA.Issue(pki.Request{CommonName: "bench", Organizations: []string{authn.GroupMasters}, Client: true})
	return c, err
}

// TLS returns the client's TLS configuration.
func (c *Credentials) TLS() (*tls.Config, error) {
	pair, err := c.Admin.TLS()
	if err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: c.CA.Pool(), Certificates: []tls.Certificate{pair}}, nil
}

// REST returns the client-go configuration for a server, with protobuf and no rate limit.
func (c *Credentials) REST(url string) *rest.Config {
	return &rest.Config{
		Host:            url,
		TLSClientConfig: rest.TLSClientConfig{CAData: c.CA.CertPEM(), CertData: c.Admin.CertPEM, KeyData: c.Admin.KeyPEM},
		ContentConfig:   rest.ContentConfig{ContentType: Protobuf, AcceptContentTypes: Protobuf + ",application/json"},
		QPS:             -1, // no limit
	}
}

// Protobuf is the media type of objects in protobuf.
const Protobuf = "application/vnd.kubernetes.protobuf"
