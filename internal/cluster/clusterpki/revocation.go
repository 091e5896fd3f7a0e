package clusterpki

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/trust"
	"github.com/keelson-dev/keelson/store"
)

// revocation says that a user's certificates are valid only if their serial number begins with generation. Unlike a time,
// that does not depend on clocks, and it covers certificates of which there is no record.
type revocation struct {
	generation uint32
	revision   int64
}

func parseRevocation(kv store.KV) revocation {
	n, _ := strconv.ParseUint(string(kv.Value), 10, 32) // if corrupt, it is still a revocation
	return revocation{generation: max(uint32(n), 1), revision: kv.ModRevision}
}

func (s *state) isRevoked(cert *x509.Certificate) bool {
	r, ok := s.revoked[cert.Subject.CommonName]
	return ok && trust.GenerationOf(cert) != r.generation
}

// rejects reports whether a client's certificate is revoked or from a CA that is not trusted.
func (s *state) rejects(sent []*x509.Certificate) bool {
	return s.isRevoked(sent[0]) || s.issuerOf(sent...) == nil
}

// issuing returns a for certificates of a user.
func (s *state) issuing(a *authority, user string) *pki.CA {
	return a.WithSerialPrefix(s.revoked[user].generation)
}

// Revoke invalidates every certificate that a user has now.
func (c *Credentials) Revoke(ctx context.Context, user string) error {
	if user == "" || user == trust.APIServerUser || user == localKubeletUser {
		return fmt.Errorf("%w: the user %q: want one such as %s or system:node:NAME, and not the control plane's own", ErrInvalid, user, adminUser)
	}
	return c.change(ctx, func(*state) ([]store.Op, error) {
		var random [4]byte
		_, _ = rand.Read(random[:]) // never fails
		generation := binary.BigEndian.Uint32(random[:])>>1 | 1
		return []store.Op{put(revokedPrefix+user, fmt.Append(nil, generation))}, nil
	})
}

// RevokedAt returns the store revision of a user's last revocation, or 0.
func (c *Credentials) RevokedAt(user string) int64 { return c.state.Load().revoked[user].revision }

// Revoked reports whether the certificate with which a user once authenticated was revoked since.
func (c *Credentials) Revoked(user authn.User) bool {
	r, ok := c.state.Load().revoked[user.Name]
	return ok && slices.ContainsFunc(user.Extra[authn.ExtraCredential], isCertificateID) &&
		!slices.Contains(user.Extra[trust.GenerationExtra], fmt.Sprint(r.generation))
}

// requests are the requests in flight that were made with a certificate and may last.
type requests struct {
	mu   sync.Mutex
	open map[*request]struct{}
}

type request struct {
	sent   []*x509.Certificate
	cancel context.CancelFunc
}

// EndRevoked returns a handler that cancels watches and streams when their certificate is revoked or its CA is retired.
// next must authenticate with Authenticator.
func (c *Credentials) EndRevoked(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Requests with a body time out by themselves.
		if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || r.Method != http.MethodGet && r.ContentLength > 0 && r.Header["Upgrade"] == nil {
			next.ServeHTTP(w, r)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		req := &request{r.TLS.PeerCertificates, cancel}
		c.requests.mu.Lock()
		c.requests.open[req] = struct{}{}
		c.requests.mu.Unlock()
		defer func() {
			c.requests.mu.Lock()
			defer c.requests.mu.Unlock()
			delete(c.requests.open, req)
		}()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

func (rs *requests) cancelRejected(s *state) {
	var rejected []*request
	rs.mu.Lock()
	for req := range rs.open {
		if s.rejects(req.sent) {
			rejected = append(rejected, req)
		}
	}
	rs.mu.Unlock()
	for _, req := range rejected {
		req.cancel()
	}
}
