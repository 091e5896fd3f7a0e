package pki

import (
	"crypto/tls"
	"sync"
	"time"
)

// Renewed is a certificate that is issued anew when two thirds of its time are over, for servers and clients that run longer than it lasts.
// It is safe for concurrent use.
type Renewed struct {
	ca  *CA
	req Request

	mu      sync.Mutex
	current *tls.Certificate
	next    time.Time // when another one is due
}

// Renewed issues a certificate and goes on doing so.
func (ca *CA) Renewed(req Request) (*Renewed, error) {
	r := &Renewed{ca: ca, req: req}
	_, err := r.Certificate()
	return r, err
}

// Certificate returns the certificate to present now. It issues a new one when the current one is due for renewal or,
// after the clock was set back, is not valid yet.
func (r *Renewed) Certificate() (*tls.Certificate, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now().Round(0) // peers judge by the wall clock, so drop the monotonic reading
	if r.current != nil && now.Before(r.next) && !now.Before(r.current.Leaf.NotBefore) {
		return r.current, nil
	}
	pair, err := r.ca.Issue(r.req)
	if err != nil {
		return nil, err
	}
	cert, err := pair.TLS()
	if err != nil {
		return nil, err
	}
	r.current, r.next = &cert, now.Add(cert.Leaf.NotAfter.Sub(now)*2/3)
	return r.current, nil
}

// ForServer is for tls.Config.GetCertificate.
func (r *Renewed) ForServer(*tls.ClientHelloInfo) (*tls.Certificate, error) { return r.Certificate() }

// ForClient is for tls.Config.GetClientCertificate.
func (r *Renewed) ForClient(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return r.Certificate()
}
