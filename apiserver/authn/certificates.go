package authn

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
	"github.com/keelson-dev/keelson/internal/host/memlimit"
)

// maxVerified returns how many certificates Certificates remembers under a memory limit. Each takes less than 1 KiB. It is more than
// the nodes or agents that fit in that memory, since a fleet that exceeds it has a signature verified for most requests.
func maxVerified(memory int64) int { return int(max(4096, memory/(256<<10))) }

// Certificates knows users by their TLS client certificate, which must chain to roots: the common name is the user,
// the organizations are the groups. The TLS server must ask for certificates (tls.RequestClientCert or
// tls.VerifyClientCertIfGiven); the chain is verified here in either case. What was verified is remembered until a certificate of
// its chain expires: to verify a signature takes longer than most requests do.
func Certificates(roots *x509.CertPool) Authenticator {
	c := &certificates{roots: roots, known: ttlcache.New[verified](maxVerified(memlimit.Bytes()))}
	return Func(func(r *http.Request) (User, bool, error) {
		if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
			return User{}, false, nil
		}
		user, err := c.user(r.TLS.PeerCertificates)
		return user, err == nil, err
	})
}

// certificates verifies certificates.
type certificates struct {
	roots *x509.CertPool
	known *ttlcache.Cache[verified]
}

// verified is the user of a chain that is good from a time until another one.
type verified struct {
	user        User
	from, until time.Time
}

func (c *certificates) user(sent []*x509.Certificate) (User, error) {
	key := hashOf(sent)
	known, ok := c.known.Get(key)
	if !ok || time.Now().Before(known.from) {
		var err error
		if known, err = c.verify(sent); err != nil {
			return User{}, err
		}
		c.known.Put(key, known, known.until)
	}
	user := known.user
	user.Groups = slices.Clone(user.Groups) // the caller's own
	return user, nil
}

func (c *certificates) verify(sent []*x509.Certificate) (verified, error) {
	leaf := sent[0]
	opts := x509.VerifyOptions{Roots: c.roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range sent[1:] {
		opts.Intermediates.AddCert(c)
	}
	chains, err := leaf.Verify(opts)
	if err != nil {
		return verified{}, fmt.Errorf("%w: client certificate of %q: %w", ErrInvalid, leaf.Subject.CommonName, err)
	}
	if leaf.Subject.CommonName == "" {
		return verified{}, fmt.Errorf("%w: the client certificate has no common name to be the user", ErrInvalid)
	}
	id := sha256.Sum256(leaf.Raw)
	v := verified{from: leaf.NotBefore, until: leaf.NotAfter, user: Authenticated(User{
		Name: leaf.Subject.CommonName, Groups: slices.Clone(leaf.Subject.Organization),
		Extra: map[string][]string{ExtraCredential: {"X509SHA256=" + hex.EncodeToString(id[:])}},
	})}
	for _, cert := range chains[0] {
		if cert.NotBefore.After(v.from) {
			v.from = cert.NotBefore
		}
		if cert.NotAfter.Before(v.until) {
			v.until = cert.NotAfter
		}
	}
	return v, nil
}

// hashOf is of all certificates that a client has sent.
func hashOf(sent []*x509.Certificate) ttlcache.Key {
	if len(sent) == 1 {
		return sha256.Sum256(sent[0].Raw)
	}
	all := sha256.New()
	for _, cert := range sent {
		var size [8]byte
		binary.BigEndian.PutUint64(size[:], uint64(len(cert.Raw)))
		all.Write(size[:])
		all.Write(cert.Raw)
	}
	return ttlcache.Key(all.Sum(nil))
}
