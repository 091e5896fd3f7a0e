package controlplane_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/controlplane"
)

// call sends one request to the server of a kubeconfig, with its certificate and token if it has them.
func (f *fleet) call(who https.Kubeconfig, method, path, body string) (int, string) {
	f.t.Helper()
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "kubernetes"}
	require.True(f.t, config.RootCAs.AppendCertsFromPEM(who.CAData))
	if who.CertData != nil {
		cert, err := tls.X509KeyPair(who.CertData, who.KeyData)
		require.NoError(f.t, err)
		config.Certificates = []tls.Certificate{cert}
	}
	ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, who.Server+path, strings.NewReader(body))
	require.NoError(f.t, err)
	if who.Token != "" {
		req.Header.Set("Authorization", "Bearer "+who.Token)
	}
	transport := &http.Transport{TLSClientConfig: config, DialContext: f.dialer("client"), ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	require.NoError(f.t, err, path)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(f.t, err)
	return resp.StatusCode, string(text)
}

func TestMemberWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		f.start(first, controlplane.JoinConfig{})
		require.NoError(t, f.start("b", f.invitation(first, "b")).ready())
		kubeconfig := func(name string, groups ...string) https.Kubeconfig {
			config, err := f.planes[first].KubeconfigFor(ctx, authn.User{Name: name, Groups: groups})
			require.NoError(t, err)
			return config
		}
		admin, revoked, tenant := kubeconfig("admin", authn.GroupMasters), kubeconfig("former", authn.GroupMasters), kubeconfig("tenant")
		anonymous := https.Kubeconfig{Server: admin.Server, CAData: admin.CAData}
		require.NoError(t, f.planes["b"].Revoke(ctx, "former"))
		time.Sleep(time.Second)
		const members = "/apis/keelson.dev/v1/members"
		check := func(notReady, notAllowed int) {
			for _, tt := range []struct {
				who          https.Kubeconfig
				method, path string
				code         int
				text         string
			}{
				{anonymous, "GET", "/livez", 200, "ok"},
				{anonymous, "GET", "/readyz", notReady, "has no quorum"},
				{admin, "GET", "/metrics", 200, "keelson_store_has_leader 0"},
				{admin, "GET", "/apis", 200, "keelson.dev/v1"},
				{admin, "GET", "/apis/keelson.dev/v1", 200, `"members"`},
				{admin, "GET", members, 200, "it does not respond"},
				{admin, "DELETE", members + "/b", 503, "has no quorum"},
				{admin, "GET", "/api/v1/configmaps", 503, "has no quorum"},
				{admin, "GET", "/keelson/v1/ca", 503, "has no quorum"},
				{anonymous, "GET", members, 401, ""},
				{anonymous, "GET", "/metrics", 401, ""},
				{revoked, "GET", members, 401, ""},
				{tenant, "GET", members, notAllowed, ""},
				{tenant, "GET", "/metrics", notAllowed, ""},
			} {
				code, body := f.call(tt.who, tt.method, tt.path, "")
				require.Equal(t, tt.code, code, "%s %s: %.500s", tt.method, tt.path, body)
				require.Contains(t, body, tt.text)
			}
			require.Contains(t, f.summary(first), "b!")
		}
		require.NoError(t, f.planes["b"].stop())
		time.Sleep(10 * time.Second)
		check(500, 403)

		require.NoError(t, f.planes[first].stop())
		f.start(first, controlplane.JoinConfig{})
		time.Sleep(time.Second)
		check(503, 503)
		time.Sleep(2 * time.Minute)

		f.start("b", controlplane.JoinConfig{})
		require.NoError(t, f.planes[first].ready())
		code, body := f.call(admin, "GET", "/api/v1/configmaps", "")
		require.Equal(t, 200, code, body)
	})
}
