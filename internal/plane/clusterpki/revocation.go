package clusterpki

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/store"
)

// revocation specifies that a user's certificates are valid only if their serial number begins with generation. Unlike a time, that does
// not depend on clocks, and it covers certificates of which there is no record.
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

// issuing returns the CA a, set up to issue certificates for a user.
func (s *state) issuing(a *authority, user string) *pki.CA {
	return a.WithSerialPrefix(s.revoked[user].generation)
}

// CheckRevocable rejects the users that Revoke must not get.
func CheckRevocable(user string) error {
	if user == "" || user == trust.APIServerUser || user == localKubeletUser {
		return fmt.Errorf("%w: the user %q: want one such as %s or system:node:NAME, and not the control plane's own",
			ErrInvalid, user, AdminUser)
	}
	return nil
}

// Revoke invalidates every certificate that a user has now.
func (c *Credentials) Revoke(ctx context.Context, user string) error {
	return c.change(ctx, func(*state) ([]store.Op, error) {
		var random [4]byte
		_, _ = rand.Read(random[:]) // never fails
		generation := binary.BigEndian.Uint32(random[:])>>1 | 1
		return []store.Op{put(revokedPrefix+user, fmt.Append(nil, generation))}, nil
	})
}

// AccessChanged returns the store revision of the last revocation or step of a rotation, or 0.
func (c *Credentials) AccessChanged() int64 {
	s := c.state.Load()
	revision := s.modified[rotationKey]
	for _, r := range s.revoked {
		revision = max(revision, r.revision)
	}
	return revision
}

// RevokedAt returns the store revision of a user's last revocation, or 0.
func (c *Credentials) RevokedAt(user string) int64 { return c.state.Load().revoked[user].revision }

// Revoked reports whether the certificate with which a user once authenticated was revoked since.
func (c *Credentials) Revoked(user authn.User) bool {
	r, ok := c.state.Load().revoked[user.Name]
	return ok && slices.ContainsFunc(user.Extra[authn.ExtraCredential], isCertificateID) &&
		!slices.Contains(user.Extra[trust.GenerationExtra], fmt.Sprint(r.generation))
}

// requests are the requests in flight that were made with a certificate.
type requests struct {
	mu   sync.Mutex
	open map[*request]struct{}
}

type request struct {
	sent    []*x509.Certificate
	cancel  context.CancelFunc
	writer  http.ResponseWriter
	hasBody bool
	ending  sync.WaitGroup // the writer must not be used after the handler has returned
}

// farewellTimeout is how long the client of a canceled request has to read the rest of the response.
const farewellTimeout = time.Second

// EndRevoked returns a handler that cancels requests when their certificate is revoked, its CA is retired or its enrollment ends. It
// exempts none, since the client decides how long a request takes, whatever its method and length. next must authenticate with
// Authenticator.
func (c *Credentials) EndRevoked(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
			next.ServeHTTP(w, r)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		req := &request{sent: r.TLS.PeerCertificates, cancel: cancel, writer: w, hasBody: r.ContentLength != 0}
		c.requests.mu.Lock()
		c.requests.open[req] = struct{}{}
		c.requests.mu.Unlock()
		defer func() {
			c.requests.mu.Lock()
			delete(c.requests.open, req)
			c.requests.mu.Unlock()
			req.ending.Wait()
		}()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// cancelRejected ends the requests whose certificate old accepts and s does not. Any other request that s rejects was canceled before, or
// belongs to another authenticator.
func (rs *requests) cancelRejected(old, s *state) {
	rs.cancel(func(sent []*x509.Certificate) bool { return s.rejects(sent) && !old.rejects(sent) })
}

// cancel ends the requests whose certificates match.
func (rs *requests) cancel(match func(sent []*x509.Certificate) bool) {
	var rejected []*request
	rs.mu.Lock()
	for req := range rs.open {
		if match(req.sent) {
			req.ending.Add(1)
			rejected = append(rejected, req)
		}
	}
	rs.mu.Unlock()
	for _, req := range rejected {
		req.cancel()
		go req.interrupt() // one connection that is stuck must not hold up the others
	}
}

// interrupt unblocks a handler that waits for the client to send the body or to read the response.
func (req *request) interrupt() {
	defer req.ending.Done()
	control := http.NewResponseController(req.writer)
	if req.hasBody {
		_ = control.SetReadDeadline(time.Now().Add(-time.Second)) // not every connection has deadlines
	}
	_ = control.SetWriteDeadline(time.Now().Add(farewellTimeout))
}

// GuardBody replaces EndRevoked for a short request that may itself revoke its certificate. It returns a body that fails if the
// certificate is revoked while the client holds the body back.
func (c *Credentials) GuardBody(r *http.Request) io.ReadCloser {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return r.Body
	}
	return &guardedBody{ReadCloser: r.Body, credentials: c, before: c.state.Load(), sent: r.TLS.PeerCertificates}
}

type guardedBody struct {
	io.ReadCloser
	credentials *Credentials
	before      *state
	sent        []*x509.Certificate
}

func (b *guardedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.credentials.state.Load().rejects(b.sent) && !b.before.rejects(b.sent) {
		return 0, errors.New("the client certificate is revoked, or its CA is retired")
	}
	return n, err
}
