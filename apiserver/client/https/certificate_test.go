package https_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// TestCertificateOutlived has clients talk to a server for thirty hours. One shows a certificate for ten, the other one that is renewed;
// each keeps a request under way all the time, so that its connection does not end by itself.
func TestCertificateOutlived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := pki.NewCA("test", 0)
		require.NoError(t, err)
		serving, err := ca.Renewed(pki.Request{Hosts: []string{"server"}})
		require.NoError(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if time.Now().After(r.TLS.PeerCertificates[0].NotAfter) {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			if r.URL.Query().Get("watch") != "" {
				w.WriteHeader(http.StatusOK)
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
				return
			}
			_, _ = w.Write([]byte(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"default"}}`))
		})}
		l := memnet.Listen("server")
		secured := tls.NewListener(l, &tls.Config{GetCertificate: serving.ForServer, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: ca.Pool(), NextProtos: []string{"h2"}})
		done := make(chan error)
		go func() { done <- server.Serve(secured) }()

		dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return l.Dial(ctx) }
		fixed, err := ca.Issue(pki.Request{CommonName: "fixed", Validity: 10 * time.Hour})
		require.NoError(t, err)
		renewed, err := ca.Renewed(pki.Request{CommonName: "renewed", Validity: 10 * time.Hour})
		require.NoError(t, err)
		base := https.Config{Server: "https://server", CAData: ca.CertPEM(), Dial: dial, JSON: true}
		old, young := base, base
		old.CertData, old.KeyData, young.Certificate = fixed.CertPEM, fixed.KeyPEM, renewed.Certificate
		failed := map[string]int{}
		ask := func(name string, c *https.Client) {
			if _, err := client.For(c, kind.ConfigMap).Get(t.Context(), "default", "a"); err != nil {
				failed[name]++
			}
		}
		a, err := https.New(old)
		require.NoError(t, err)
		b, err := https.New(young)
		require.NoError(t, err)
		for _, c := range []*https.Client{a, b} {
			w, err := client.For(c, kind.ConfigMap).Watch(t.Context(), client.FromRevision(1))
			require.NoError(t, err)
			defer func() { _ = w.Close() }()
		}
		for range 60 {
			ask("fixed", a)
			ask("renewed", b)
			time.Sleep(30 * time.Minute)
		}
		require.Greater(t, failed["fixed"], 30)
		require.Zero(t, failed["renewed"])
		require.NoError(t, a.Close())
		require.NoError(t, b.Close())
		require.NoError(t, server.Close())
		<-done
	})
}
