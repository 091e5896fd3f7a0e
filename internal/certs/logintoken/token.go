package logintoken

import (
	"context"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

const (
	audience      = "keelson.dev/dashboard"
	maxTokenBytes = 16 << 10
)

// claims are the content of a token.
type claims struct {
	Audience  string   `json:"aud"`
	Expires   int64    `json:"exp"`
	Chain     [][]byte `json:"chain"` // in DER, the user's certificate first
	Namespace string   `json:"namespace,omitempty"`
}

// New returns a token for a certificate and its key, both in PEM, and when it expires: after valid, or with the certificate.
func New(certPEM, keyPEM []byte, namespace string, valid time.Duration) (token string, expires time.Time, _ error) {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return "", time.Time{}, err
	}
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		return "", time.Time{}, err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithmFor(leaf), Key: pair.PrivateKey}, nil)
	if err != nil {
		return "", time.Time{}, err
	}

	c := claims{Audience: audience, Expires: min(time.Now().Add(valid).Unix(), leaf.NotAfter.Unix()), Chain: pair.Certificate}
	c.Namespace = namespace
	token, err = jwt.Signed(signer).Claims(c).Serialize()
	return token, time.Unix(c.Expires, 0).UTC(), err
}

func algorithmFor(cert *x509.Certificate) jose.SignatureAlgorithm {
	switch key := cert.PublicKey.(type) {
	case *rsa.PublicKey:
		return jose.PS256
	case *ecdsa.PublicKey:
		return map[int]jose.SignatureAlgorithm{256: jose.ES256, 384: jose.ES384, 521: jose.ES512}[key.Params().BitSize]
	}
	return jose.EdDSA
}

// Login is a token whose holder has the key of its certificate. Only Authenticator finds out whether the cluster trusts that.
type Login struct {
	Namespace string // of the user's kubeconfig; it grants nothing

	chain []*x509.Certificate
}

// Verify checks the signature and the expiry of a token.
func Verify(token string) (*Login, error) {
	if len(token) > maxTokenBytes {
		return nil, fmt.Errorf("the token has more than %d bytes", maxTokenBytes)
	}
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256, jose.ES384, jose.ES512, jose.PS256, jose.EdDSA})
	if err != nil {
		return nil, err
	}
	var c claims
	if err := parsed.UnsafeClaimsWithoutVerification(&c); err != nil {
		return nil, err
	}
	chain, err := x509.ParseCertificates(slices.Concat(c.Chain...))
	if err != nil || len(chain) == 0 || c.Audience != audience {
		return nil, errors.New("the token is not for the dashboard")
	}

	if err := parsed.Claims(chain[0].PublicKey); err != nil {
		return nil, err
	}
	if time.Now().Unix() >= c.Expires {
		return nil, errors.New("the token has expired")
	}
	return &Login{Namespace: c.Namespace, chain: chain}, nil
}

type contextKey struct{}

// Context returns the context for requests to a control plane in this process. The certificate is not in their TLS state, where an
// application's own handler or authenticator might take it for one that its server has verified.
func (l *Login) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, l)
}

// Authenticator identifies the user of a request that has the context of a Login. certificates must verify a client's chain.
func Authenticator(certificates authn.Authenticator) authn.Authenticator {
	return authn.Func(func(r *http.Request) (authn.User, bool, error) {
		l, ok := r.Context().Value(contextKey{}).(*Login)
		if !ok {
			return authn.User{}, false, nil
		}
		r = r.Clone(r.Context())
		r.TLS = &tls.ConnectionState{PeerCertificates: l.chain}
		return certificates.Authenticate(r)
	})
}
