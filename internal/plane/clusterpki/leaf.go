package clusterpki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync/atomic"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

// Leaf is a certificate that the control plane issues to itself. It is issued again when it is due, revoked, or no longer
// from the right CA. It is safe for concurrent use.
type Leaf struct {
	credentials *Credentials
	req         pki.Request
	issuer      func(*state) (ca *authority, chain []*x509.Certificate)
	current     atomic.Pointer[issued]
}

type issued struct {
	cert  *tls.Certificate
	state *state // the last state for which cert was correct
	under []byte // the CA and chain
}

func (c *Credentials) newLeaf(req pki.Request, issuer func(*state) (*authority, []*x509.Certificate)) (*Leaf, error) {
	req.Validity = c.cfg.Lifetime
	l := &Leaf{credentials: c, req: req, issuer: issuer}
	_, err := l.Certificate()
	return l, err
}

// The issuers of leaves.
func byClusterCA(s *state) (*authority, []*x509.Certificate)    { return s.ca, s.ca.intermediates() }
func byFrontProxyCA(s *state) (*authority, []*x509.Certificate) { return s.front, nil }
func byPresenter(s *state) (*authority, []*x509.Certificate) {
	return s.presenter(), slices.Concat(s.bridges, s.presenter().intermediates())
}

// Certificate returns the certificate to present now.
func (l *Leaf) Certificate() (*tls.Certificate, error) {
	s, last := l.credentials.state.Load(), l.current.Load()
	usable := last != nil && !due(last.cert.Leaf)
	if usable && last.state == s {
		return last.cert, nil
	}
	ca, chain := l.issuer(s)
	under := append(ca.CertPEM(), encode(chain...)...)
	if usable && bytes.Equal(under, last.under) && !s.isRevoked(last.cert.Leaf) {
		l.current.CompareAndSwap(last, &issued{last.cert, s, under})
		return last.cert, nil
	}
	pair, err := s.issuing(ca, l.req.CommonName).Issue(l.req)
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(append(pair.CertPEM, encode(chain...)...), pair.KeyPEM)
	if err != nil {
		return nil, err
	}
	l.current.Store(&issued{&cert, s, under})
	return &cert, nil
}

// ForServer is for tls.Config.GetCertificate.
func (l *Leaf) ForServer(*tls.ClientHelloInfo) (*tls.Certificate, error) { return l.Certificate() }

// ForClient is for tls.Config.GetClientCertificate.
func (l *Leaf) ForClient(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return l.Certificate()
}
