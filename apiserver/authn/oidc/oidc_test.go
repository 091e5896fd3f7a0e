package oidc_test

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/oidc"
)

func ExampleNew() {
	who, err := oidc.New(oidc.Config{Issuer: "https://login.example.com", Audiences: []string{"my-cluster"}, GroupsClaim: "groups"})
	fmt.Println(who != nil, err)
	_, err = oidc.New(oidc.Config{Issuer: "https://login.example.com"})
	fmt.Println(err)
	// Output:
	// true <nil>
	// oidc: Config.Audiences: want at least one client id, or tokens for anybody would be good here
}

// issuer is a provider.
type issuer struct {
	*httptest.Server
	keys  atomic.Pointer[jose.JSONWebKeySet]
	reads atomic.Int32
}

func newIssuer(t *testing.T) *issuer {
	i := &issuer{}
	i.keys.Store(&jose.JSONWebKeySet{})
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": i.URL, "jwks_uri": i.URL + "/keys"})
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		i.reads.Add(1)
		_ = json.NewEncoder(w).Encode(i.keys.Load())
	})
	i.Server = httptest.NewTLSServer(mux)
	t.Cleanup(i.Close)
	return i
}

func rsaKey(t *testing.T) *rsa.PrivateKey {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	return key
}

func sign(t *testing.T, alg jose.SignatureAlgorithm, key any, id string, claims map[string]any) string {
	t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: jose.JSONWebKey{Key: key, KeyID: id}}, nil)
	require.NoError(t, err)
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	require.NoError(t, err)
	return token
}

func TestTokens(t *testing.T) {
	i := newIssuer(t)
	key, other := rsaKey(t), rsaKey(t)
	i.keys.Store(&jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "one", Use: "sig"}}})
	who, err := oidc.New(oidc.Config{
		Issuer: i.URL, Audiences: []string{"here"}, UsernameClaim: "email", GroupsClaim: "groups", GroupsPrefix: "sso:",
		RequiredClaims: map[string]string{"tenant": "blue"}, Client: i.Client(),
	})
	require.NoError(t, err)
	now := time.Now()
	soon := now.Add(30 * time.Minute).Unix()
	good := func(change map[string]any) map[string]any {
		c := map[string]any{"iss": i.URL, "aud": "here", "exp": now.Add(time.Hour).Unix(), "email": "jane@example.com", "groups": []string{"dev"}, "tenant": "blue"}
		for k, v := range change {
			if c[k] = v; v == nil {
				delete(c, k)
			}
		}
		return c
	}
	for name, tt := range map[string]struct {
		token, refused string
		foreign        bool
	}{
		"good":                  {token: sign(t, jose.RS256, key, "one", good(nil))},
		"no token":              {token: "s3cret", foreign: true},
		"another issuer":        {token: sign(t, jose.RS256, key, "one", good(map[string]any{"iss": "https://other.example"})), foreign: true},
		"another key":           {token: sign(t, jose.RS256, other, "one", good(nil)), refused: "failed to verify id token signature"},
		"unknown key":           {token: sign(t, jose.RS256, other, "two", good(nil)), refused: "failed to verify id token signature"},
		"algorithm not allowed": {token: sign(t, jose.RS512, key, "one", good(nil)), refused: "unexpected signature algorithm"},
		"a shared secret":       {token: sign(t, jose.HS256, key.N.Bytes(), "one", good(nil)), refused: "unexpected signature algorithm"},
		"expired":               {token: sign(t, jose.RS256, key, "one", good(map[string]any{"exp": now.Add(-time.Second).Unix()})), refused: "token is expired"},
		"without an end":        {token: sign(t, jose.RS256, key, "one", good(map[string]any{"exp": nil})), refused: "token is expired"},
		"not valid yet":         {token: sign(t, jose.RS256, key, "one", good(map[string]any{"nbf": soon})), refused: "before the nbf"},
		"not issued yet":        {token: sign(t, jose.RS256, key, "one", good(map[string]any{"iat": soon})), refused: "in the future"},
		"for somebody else":     {token: sign(t, jose.RS256, key, "one", good(map[string]any{"aud": []string{"there"}})), refused: `expected audience in ["here"] got ["there"]`},
		"of another tenant":     {token: sign(t, jose.RS256, key, "one", good(map[string]any{"tenant": "red"})), refused: "required claim tenant"},
		"unverified address":    {token: sign(t, jose.RS256, key, "one", good(map[string]any{"email_verified": false})), refused: "email not verified"},
		"unverified, in a text": {token: sign(t, jose.RS256, key, "one", good(map[string]any{"email_verified": "false"})), refused: "email not verified"},
		"the cluster's names":   {token: sign(t, jose.RS256, key, "one", good(map[string]any{"email": "system:admin"})), refused: "is the cluster's own"},
		"nameless":              {token: sign(t, jose.RS256, key, "one", good(map[string]any{"email": 7})), refused: `the claim "email"`},
	} {
		t.Run(name, func(t *testing.T) {
			r := httptest.NewRequest("GET", "/", nil)
			r.Header.Set("Authorization", "Bearer "+tt.token)
			u, ok, err := who.Authenticate(r)
			require.Equal(t, tt.refused == "" && !tt.foreign, ok, "%v", err)
			if tt.refused != "" {
				require.ErrorIs(t, err, authn.ErrInvalid)
				require.ErrorContains(t, err, tt.refused)
				return
			}
			require.NoError(t, err)
			if ok {
				require.Equal(t, "jane@example.com", u.Name)
				require.Equal(t, []string{"sso:dev", "system:authenticated"}, u.Groups)
			}
		})
	}
	require.Less(t, i.reads.Load(), int32(3), "a key that nobody knows is not asked for with every token")
}

func TestConfig(t *testing.T) {
	for want, cfg := range map[string]oidc.Config{
		"Config.Issuer":     {Issuer: "http://plain.example", Audiences: []string{"a"}},
		"Config.Algorithms": {Issuer: "https://x.example", Audiences: []string{"a"}, Algorithms: []string{"HS256"}},
	} {
		_, err := oidc.New(cfg)
		require.ErrorContains(t, err, want)
	}
}

// TestProviderAway says that a provider that can't be reached costs its own tokens, and nobody else's time.
func TestProviderAway(t *testing.T) {
	i := newIssuer(t)
	who, err := oidc.New(oidc.Config{Issuer: i.URL, Audiences: []string{"here"}, Client: i.Client()})
	require.NoError(t, err)
	token := sign(t, jose.RS256, rsaKey(t), "one", map[string]any{"iss": i.URL})
	i.Close()
	for range 2 {
		_, ok, err := who.(authn.Reviewer).Review(t.Context(), token)
		require.False(t, ok)
		require.ErrorContains(t, err, "the provider's keys")
	}
}
