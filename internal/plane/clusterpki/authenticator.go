package clusterpki

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

func isCertificateID(id string) bool { return strings.HasPrefix(id, trust.CertificateIDPrefix) }

// Authenticator authenticates client certificates of the trusted CAs that are not revoked. It also accepts a node's or agent's certificate
// that is not valid yet: a machine whose certificate was signed while this clock was ahead has no other way to ask for a new one.
func (c *Credentials) Authenticator() authn.Authenticator {
	return authn.Func(func(r *http.Request) (authn.User, bool, error) { return c.authenticate(r, "") })
}

// authenticate also records the certificates of nodes, agents and gateways; trusts is for holder.Trusts.
func (c *Credentials) authenticate(r *http.Request, trusts string) (authn.User, bool, error) {
	s := c.state.Load()
	user, ok, err := s.verifier.Authenticate(r)
	if !ok && err == nil {
		return user, false, nil
	}
	leaf := r.TLS.PeerCertificates[0]
	if err != nil {
		if isGateway(leaf) && c.OnlyExpired(leaf) {
			c.holders.note(s, leaf, "")
		}
		if !isMachine(leaf) || !time.Now().Before(leaf.NotBefore) || s.verifyClient(leaf, leaf.NotBefore) != nil {
			return user, false, err
		}
		user = authn.Authenticated(authn.User{
			Name: leaf.Subject.CommonName, Groups: slices.Clone(leaf.Subject.Organization),
			Extra: map[string][]string{authn.ExtraCredential: {fmt.Sprintf("%s%x", trust.CertificateIDPrefix, sha256.Sum256(leaf.Raw))}},
		})
	}
	if s.isRevoked(leaf) && trust.GenerationOf(leaf) != 0 { // another member may have issued it just now
		c.CatchUp(r.Context())
		s = c.state.Load()
	}
	if s.isRevoked(leaf) {
		return authn.User{}, false, fmt.Errorf("%w: the client certificate of %q is revoked", authn.ErrInvalid, user.Name)
	}
	if err := c.checkEnrolled(leaf); err != nil {
		return authn.User{}, false, err
	}
	if revoked, ok := s.revoked[user.Name]; ok {
		user.Extra = maps.Clone(user.Extra)
		user.Extra[trust.GenerationExtra] = []string{fmt.Sprint(revoked.generation)}
	}
	if isMachine(leaf) || isGateway(leaf) {
		c.holders.note(s, leaf, trusts)
	}
	return user, true, nil
}

// isMachine reports whether a certificate is that of a node, an agent or a gateway that has joined.
func isMachine(leaf *x509.Certificate) bool {
	_, agent := agentapi.Parse(leaf.Subject.CommonName, leaf.Subject.Organization)
	_, gateway := gatewayapi.NameOf(leaf.Subject.CommonName, leaf.Subject.Organization)
	return agent || gateway || (leaf.Subject.CommonName != "" && slices.Equal(leaf.Subject.Organization, []string{authn.GroupNodes}))
}

func (s *state) verifyClient(leaf *x509.Certificate, at time.Time) error {
	_, err := leaf.Verify(x509.VerifyOptions{Roots: s.pool, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	return err
}
