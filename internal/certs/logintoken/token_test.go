package logintoken_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/certs/logintoken"
)

func newKey(t testing.TB, curve elliptic.Curve) crypto.Signer {
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	require.NoError(t, err)
	return key
}

// newToken returns a token for a self-signed certificate of ann that lasts for a day, and a pool that trusts that.
func newToken(t testing.TB, key crypto.Signer, valid time.Duration) (string, time.Time, *x509.CertPool) {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "ann"}, NotAfter: time.Now().Add(24 * time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})

	token, expires, err := logintoken.New(certPEM, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), "shop", valid)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(certPEM)
	return token, expires, pool
}

func TestATokenStandsForItsCertificate(t *testing.T) {
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	large, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)

	for _, key := range []crypto.Signer{newKey(t, elliptic.P256()), newKey(t, elliptic.P384()), edwards, large} {
		token, _, pool := newToken(t, key, time.Hour)
		login, err := logintoken.Verify(token)
		require.NoError(t, err)
		require.Equal(t, "shop", login.Namespace)

		r := httptest.NewRequestWithContext(login.Context(t.Context()), http.MethodGet, "/", nil)
		user, _, err := logintoken.Authenticator(authn.Certificates(pool)).Authenticate(r)
		require.NoError(t, err)
		require.Equal(t, "ann", user.Name)

		_, ok, err := logintoken.Authenticator(authn.Certificates(x509.NewCertPool())).Authenticate(r)
		require.ErrorIs(t, err, authn.ErrInvalid)
		require.False(t, ok)
	}
}

func TestATokenNeedsTheKeyOfItsCertificate(t *testing.T) {
	one, _, _ := newToken(t, newKey(t, elliptic.P256()), time.Hour)
	other, _, _ := newToken(t, newKey(t, elliptic.P256()), time.Hour)
	_, err := logintoken.Verify(one[:strings.LastIndex(one, ".")] + other[strings.LastIndex(other, "."):])
	require.Error(t, err)
}

func TestATokenExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for valid, want := range map[time.Duration]time.Duration{time.Hour: time.Hour, 48 * time.Hour: 24 * time.Hour} {
			token, expires, _ := newToken(t, newKey(t, elliptic.P256()), valid)
			require.Equal(t, want, time.Until(expires))

			time.Sleep(want - time.Second)
			_, err := logintoken.Verify(token)
			require.NoError(t, err)
			time.Sleep(time.Second)
			_, err = logintoken.Verify(token)
			require.ErrorContains(t, err, "expired")
		}
	})
}

func FuzzVerify(f *testing.F) {
	token, _, _ := newToken(f, newKey(f, elliptic.P256()), time.Hour)
	for _, seed := range []string{token, "", "a.b.c", "eyJhbGciOiJub25lIn0.e30.", "eyJhbGciOiJFUzI1NiJ9.e30.AA"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if login, err := logintoken.Verify(text); err == nil {
			require.Equal(t, "shop", login.Namespace, "only a signed token has claims")
		}
	})
}
