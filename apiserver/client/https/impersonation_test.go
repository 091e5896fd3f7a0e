package https_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

func withUser(user string) (https.Config, error) {
	return https.ParseKubeconfig([]byte(`{current-context: x, contexts: [{name: x, context: {cluster: c, user: u}}],
  clusters: [{name: c, cluster: {server: "https://api"}}], users: [{name: u, user: {` + user + `}}]}`))
}

// recordHeaders serves 403, and passes on the headers of each request.
func recordHeaders(t *testing.T) (https.Config, <-chan http.Header) {
	headers := make(chan http.Header, 1)
	return serve(t, func(*pki.CA) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			headers <- r.Header
			w.WriteHeader(http.StatusForbidden)
		})
	}), headers
}

func TestKubeconfigImpersonates(t *testing.T) {
	cfg, err := withUser(`token: t, as: nobody, as-uid: "7", as-groups: [a, b], as-user-extra: {"example.com/a b:c": [p, q]}`)
	require.NoError(t, err)
	server, headers := recordHeaders(t)
	cfg.CAData, cfg.Dial = server.CAData, server.Dial
	require.Error(t, client.For(connect(t, cfg), kind.ConfigMap).Delete(t.Context(), "default", "x"))
	h := <-headers
	require.Equal(t, "nobody", h.Get("Impersonate-User"))
	require.Equal(t, "7", h.Get("Impersonate-Uid"))
	require.Equal(t, []string{"a", "b"}, h.Values("Impersonate-Group"))
	require.Equal(t, []string{"p", "q"}, h.Values("Impersonate-Extra-example.com%2Fa%20b%3Ac"))

	cfg, err = withUser(`token: t, as-groups: [a]`)
	require.NoError(t, err)
	_, err = https.New(cfg)
	require.ErrorContains(t, err, "require a Username")
	_, err = withUser(`password: p`)
	require.ErrorContains(t, err, "password")
}

func TestTheZeroFenceRemovesAFence(t *testing.T) {
	cfg, headers := recordHeaders(t)
	maps := client.For(connect(t, cfg), kind.ConfigMap)
	fenced := client.WithFence(t.Context(), client.Fence{Namespace: "kube-system", Name: "lead", Holder: "a"})
	require.Error(t, maps.Delete(fenced, "default", "x"))
	require.Contains(t, <-headers, wellknown.FenceHeader)
	require.Error(t, maps.Delete(client.WithFence(fenced, client.Fence{}), "default", "x"))
	require.NotContains(t, <-headers, wellknown.FenceHeader)
}
