package transport

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// role is a member's side of a TLS handshake.
type role struct {
	name  string
	usage x509.ExtKeyUsage
	// pool verifies the certificates that other members present in this role. poolField is its name in tls.Config.
	pool      *x509.CertPool
	poolField string
	// fixed holds the certificates that the member can present. It is empty if a callback chooses, whose last choice is in chosen.
	fixed  []tls.Certificate
	chosen atomic.Pointer[choice]
}

// choice is a callback's result. It is checked as of its time, because the callback may have a renewed certificate by now.
type choice struct {
	cert *tls.Certificate
	at   time.Time
}

// chooser is GetCertificate or GetClientCertificate.
type chooser[T any] = func(T) (*tls.Certificate, error)

// certificates finds mistakes in a member's own TLS settings. It does not require the member to trust its own certificate, because each
// member may have a CA of its own.
type certificates struct {
	member         string
	now            func() time.Time
	client, server role
}

// inspectCertificates wraps the callbacks of cfg to record their results: they cannot be called outside a handshake.
func inspectCertificates(member string, cfg *tls.Config) *certificates {
	c := &certificates{
		member: member,
		now:    time.Now,
		client: role{name: "client", usage: x509.ExtKeyUsageClientAuth, pool: cfg.ClientCAs, poolField: "ClientCAs"},
		server: role{name: "server", usage: x509.ExtKeyUsageServerAuth, pool: cfg.RootCAs, poolField: "RootCAs"},
	}
	if cfg.Time != nil {
		c.now = cfg.Time
	}
	cfg.GetClientCertificate = recordChoice(&c.client, c.now, cfg.Certificates, cfg.GetClientCertificate)
	if cfg.GetConfigForClient != nil { // it replaces the server's certificate and ClientCAs
		c.client.pool = x509.NewCertPool()
		return c
	}
	cfg.GetCertificate = recordChoice(&c.server, c.now, cfg.Certificates, cfg.GetCertificate)
	return c
}

func recordChoice[T any](r *role, now func() time.Time, fixed []tls.Certificate, choose chooser[T]) chooser[T] {
	if choose == nil {
		r.fixed = fixed
		return nil
	}
	return func(info T) (*tls.Certificate, error) {
		cert, err := choose(info)
		r.chosen.Store(&choice{cert: cert, at: now()})
		return cert, err
	}
}

// CheckDialing returns an error if no member can ever accept a connection from this one, whatever its clock and its CAs.
func (p *Peers) CheckDialing() error {
	c := p.certificates
	if c == nil {
		return nil
	}
	return checkAny(c.client.fixed, func(chain []*x509.Certificate) error { return c.checkIdentity(&c.client, chain[0]) })
}

// CheckTLS returns the first mistake that it finds in this member's TLS settings. Call it after Listen.
func (p *Peers) CheckTLS() error {
	if c := p.certificates; c != nil {
		return cmp.Or(c.check(&c.client), c.check(&c.server))
	}
	return nil
}

func (c *certificates) check(r *role) error {
	candidates, now := r.fixed, c.now()
	if chosen := r.chosen.Load(); chosen != nil && chosen.cert != nil {
		candidates, now = []tls.Certificate{*chosen.cert}, chosen.at
	}
	return checkAny(candidates, func(chain []*x509.Certificate) error {
		return cmp.Or(c.checkIdentity(r, chain[0]), checkValidity(chain[0], now), r.checkPool(chain, now))
	})
}

// checkAny returns the first error if all candidates fail the check.
func checkAny(candidates []tls.Certificate, check func(chain []*x509.Certificate) error) (first error) {
	for _, candidate := range candidates {
		chain, err := x509.ParseCertificates(slices.Concat(candidate.Certificate...))
		switch {
		case err != nil:
			err = fmt.Errorf("the TLS certificate cannot be parsed: %w", err)
		case len(chain) == 0:
			err = errors.New("the TLS certificate is empty")
		default:
			err = check(chain)
		}
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (c *certificates) checkIdentity(r *role, leaf *x509.Certificate) error {
	if err := leaf.VerifyHostname(c.member); err != nil {
		return fmt.Errorf("the TLS certificate must be valid for the member's Name, %q, rather than its address: %w", c.member, err)
	}
	usages := leaf.ExtKeyUsage
	if len(usages) > 0 && !slices.Contains(usages, r.usage) && !slices.Contains(usages, x509.ExtKeyUsageAny) {
		return fmt.Errorf("the TLS certificate lacks the extended key usage for %s authentication: members both dial and accept", r.name)
	}
	return nil
}

func checkValidity(leaf *x509.Certificate, now time.Time) error {
	if now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return fmt.Errorf("the TLS certificate is valid only from %s to %s: renew it, or correct the clock",
			leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
	}
	return nil
}

// checkPool detects a pool that was forgotten. A nil pool means the system's CAs, which is plausible only if they issued the chain.
func (r *role) checkPool(chain []*x509.Certificate, now time.Time) error {
	if r.pool != nil {
		return nil
	}
	options := x509.VerifyOptions{Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{r.usage}}
	for _, intermediate := range chain[1:] {
		options.Intermediates.AddCert(intermediate)
	}
	if _, err := chain[0].Verify(options); err != nil {
		return fmt.Errorf("TLS.%s is nil, so only the system's CAs are trusted: set it to the members' CA", r.poolField)
	}
	return nil
}
