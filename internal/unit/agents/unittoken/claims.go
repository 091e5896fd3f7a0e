package unittoken

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
)

const (
	issuer        = "keelson.dev/unit" // not an HTTPS URL, so no issuer of service account or OIDC tokens can have this name
	algorithm     = jose.ES256         // the algorithm of serviceaccount.GenerateKey
	maxTokenBytes = 8 << 10
)

// claims are the content of a token.
type claims struct {
	Issuer   string `json:"iss"`
	Audience string `json:"aud"`
	Binding  string `json:"sub"` // see agentapi.BindingID

	Resource  string `json:"resource"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	Revision  int64  `json:"revision,string"` // of the store; a member that is behind it may not know the binding

	Instance  string `json:"instance"`         // of the agent
	RevokedAt int64  `json:"revokedAt,string"` // the revision of the agent's last revocation before the token was issued
}

var errUnknownKey = invalid("the key that has signed the token is unknown or retired")

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", authn.ErrInvalid, fmt.Sprintf(format, args...))
}

// Claimed reports whether a token claims to be a unit token. It verifies nothing.
func Claimed(token string) bool {
	claimed, ok := authn.ClaimedIssuer(token)
	return ok && claimed == issuer
}

func (a *Authority) sign(key serviceaccount.Key, c claims) (string, error) {
	private, err := a.privateKey(key)
	if err != nil {
		return "", err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: jose.JSONWebKey{Key: private, KeyID: key.ID()}}, nil)
	if err != nil {
		return "", err
	}
	return jwt.Signed(signer).Claims(c).Serialize()
}

// read returns the claims of a token for an audience, if one of the keys that this member knows has signed it.
func (a *Authority) read(ctx context.Context, token, audience string) (*claims, error) {
	if len(token) > maxTokenBytes {
		return nil, invalid("the token has more than %d bytes", maxTokenBytes)
	}
	var c claims
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{algorithm})
	if err != nil || parsed.UnsafeClaimsWithoutVerification(&c) != nil || c.Issuer != issuer {
		return nil, invalid("the token is not that of a unit")
	}
	if c.Audience != audience {
		return nil, invalid("the token is for the audience %.253q, want %q", c.Audience, audience)
	}
	keys, err := a.Keys.Known(ctx)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(keys, func(k serviceaccount.Key) bool { return k.ID() == parsed.Headers[0].KeyID })
	if at < 0 {
		return nil, errUnknownKey
	}
	private, err := a.privateKey(keys[at])
	if err != nil {
		return nil, err
	}
	if parsed.Claims(private.Public(), &c) != nil {
		return nil, invalid("the token's signature is wrong")
	}
	return &c, nil
}

func (a *Authority) privateKey(key serviceaccount.Key) (crypto.Signer, error) {
	if known, ok := a.privateKeys.Load(key.ID()); ok {
		return known.(crypto.Signer), nil
	}
	data, err := key.PEM()
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(data)
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	a.privateKeys.Store(key.ID(), parsed)
	return parsed.(crypto.Signer), nil
}
