package clusterpki

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

func openInMemory(t *testing.T, cfg Config) *Credentials {
	s, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	cfg.Store, cfg.Hosts, cfg.Failures = s, []string{"localhost"}, rungroup.NewFailures(cfg.Logger)
	c, err := Open(t.Context(), cfg)
	require.NoError(t, err)
	return c
}

func TestExpiryOfAMemberCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := pki.NewCA("members", 0)
		require.NoError(t, err)
		pair, err := ca.Issue(pki.Request{CommonName: "a", Validity: 100 * time.Minute})
		require.NoError(t, err)
		cert, err := pair.TLS()
		require.NoError(t, err)
		core, logs := observer.New(zap.WarnLevel)
		c := openInMemory(t, Config{Logger: zap.New(core), MemberTLS: &tls.Config{Certificates: []tls.Certificate{cert}}})
		warned := map[string]time.Time{}
		time.Sleep(79 * time.Minute)
		require.NoError(t, c.checkExpiry(warned))
		require.Zero(t, logs.Len())
		time.Sleep(2 * time.Minute)
		require.NoError(t, c.checkExpiry(warned))
		time.Sleep(14 * time.Minute)
		require.ErrorContains(t, c.checkExpiry(warned), `"member" is valid only until`)
		require.Equal(t, 1, logs.FilterField(zap.String("certificate", "member")).Len())
	})
}

// TestRevocationReachesPendingRequests checks what a CertificateSigningRequest records about its requester.
func TestRevocationReachesPendingRequests(t *testing.T) {
	c := openInMemory(t, Config{Logger: zap.NewNop()})
	for range 2 { // the first certificate has no generation, like those of earlier releases
		pair, err := c.Issue(0, "ann")
		require.NoError(t, err)
		r := &http.Request{TLS: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{parseCertificate(pair.CertPEM)}}}
		requester, _, err := c.Authenticator().Authenticate(r)
		require.NoError(t, err)
		require.False(t, c.Revoked(requester))
		require.NoError(t, c.Revoke(t.Context(), "ann"))
		require.True(t, c.Revoked(requester))
		_, _, err = c.Authenticator().Authenticate(r)
		require.ErrorContains(t, err, "is revoked")
	}
	require.False(t, c.Revoked(authn.User{Name: "ann"}), "a token is no certificate")
}
