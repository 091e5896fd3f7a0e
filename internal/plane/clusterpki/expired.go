package clusterpki

import (
	"context"
	"crypto/x509"
	"time"
)

// OnlyExpired reports whether a client certificate has expired, and would be accepted otherwise: its CA is still trusted, it is not
// revoked, and its enrollment has not ended. While its agent exists, such a certificate can be traded for a new one at any time, so
// revocations must never be pruned.
func (c *Credentials) OnlyExpired(leaf *x509.Certificate) bool {
	s := c.state.Load()
	issuer := s.issuerOf(leaf)
	// The CA's certificate may have been renewed since, so there need be no time at which the whole chain is valid.
	return time.Now().After(leaf.NotAfter) && !s.isRevoked(leaf) && issuer != nil && leaf.CheckSignatureFrom(issuer.cert) == nil &&
		len(leaf.ExtKeyUsage) == 1 && leaf.ExtKeyUsage[0] == x509.ExtKeyUsageClientAuth && c.checkEnrolled(leaf) == nil
}

// HasValidCertificate reports whether a node or agent was seen with a certificate that has not expired.
func (c *Credentials) HasValidCertificate(ctx context.Context, user string) (bool, error) {
	kv, _, err := c.cfg.Store.Get(ctx, []byte(holdersPrefix+user))
	return parseHolder(kv).Until > time.Now().Unix(), err
}
