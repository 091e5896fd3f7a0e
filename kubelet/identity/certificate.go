package identity

import (
	"context"
	"crypto/tls"
	"os"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
)

// Use is the purpose of a certificate.
type Use int

// A Client certificate authenticates the kubelet to the API server. A Server certificate authenticates it to its own
// clients.
const (
	Client Use = iota
	Server
)

// Certificate manages one kubelet certificate and its private key.
type Certificate struct{ rotated *certrotation.Certificate }

// Open loads the certificate in dir. A missing or corrupt file is not an error: the Certificate is then not valid until
// Obtain succeeds. The caller closes dir after the last use of the Certificate. log may be nil.
func Open(dir *os.Root, use Use, node string, log *zap.Logger) (*Certificate, error) {
	profile, serving := certrotation.Node(node)
	if use == Server {
		profile = serving
	}
	rotated, err := certrotation.Open(dir, profile, nil, log)
	if err != nil {
		return nil, err
	}
	return &Certificate{rotated}, nil
}

// Valid reports whether a certificate is present and has not expired.
func (c *Certificate) Valid() bool { return c.rotated.Valid() }

// Certificate returns the current certificate, or an error if there is none yet.
func (c *Certificate) Certificate() (*tls.Certificate, error) { return c.rotated.Certificate() }

// ForServer returns the current certificate. It has the signature of tls.Config.GetCertificate.
func (c *Certificate) ForServer(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return c.Certificate()
}

// Obtain generates a new key, creates a CertificateSigningRequest for it and stores the issued certificate. It blocks
// until the certificate is issued, ctx is done, or the request is denied, fails or is deleted. The returned error wraps
// any API error.
func (c *Certificate) Obtain(ctx context.Context, cl client.Client) error {
	return c.rotated.Obtain(ctx, cl)
}

// Run renews the certificate after two thirds of its lifetime, and returns nil when ctx is canceled. It also renews a serving certificate
// that is not valid yet. It keeps such a client certificate: if the clock is wrong now, a new one would expire when the clock is corrected,
// and the node could not authenticate to renew it.
func (c *Certificate) Run(ctx context.Context, cl client.Client) error { return c.rotated.Run(ctx, cl) }
