package apiserver_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// TestHostileTransactions has an ordinary user who may write config maps and nothing else.
func TestHostileTransactions(t *testing.T) {
	testenv.Long(t)
	s, c := start(t, func(cfg *apiserver.Config) {
		cfg.AllowAnonymous = true
		cfg.Kinds = append(cfg.Kinds, kind.Lease.Kind())
		cfg.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			if a.Name == "panic" {
				panic("a plugin's mistake")
			}
			return authz.Decision{Allowed: a.User.In(authn.GroupMasters) || a.Resource == "configmaps" && a.Subresource == "" && a.Namespace == "default"}, nil
		})
	})
	const maps = "/api/v1/namespaces/default/configmaps"
	send := func(method, path, body, fence string) (int, string) {
		r := httptest.NewRequest(method, path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		if fence != "" {
			r.Header.Set(wellknown.FenceHeader, fence)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}
	big := kind.ConfigMap.New()
	big.Namespace, big.Name, big.Data = "default", "big", map[string]string{"a": strings.Repeat("x", 900_000)}
	made, err := client.For(c, kind.ConfigMap).Create(t.Context(), big)
	require.NoError(t, err)

	t.Run("a panic ends the request, not the process", func(t *testing.T) {
		code, body := send(http.MethodPost, "/transaction", `{"requests": [{"method": "POST", "path": "`+maps+`", "body": {"metadata": {"name": "a"}}}, {"method": "DELETE", "path": "`+maps+`/panic"}]}`, "")
		require.Equal(t, http.StatusInternalServerError, code, body)
		require.Contains(t, body, "request 1 of the transaction made the server panic")
		_, err := client.For(c, kind.ConfigMap).Get(t.Context(), "default", "a")
		require.True(t, apierrors.IsNotFound(err), "%v", err)
	})
	t.Run("small patches with large answers", func(t *testing.T) {
		for _, patch := range []string{`{}`, `{"data": {"b": "c"}}`} {
			one := `{"method": "PATCH", "contentType": "application/merge-patch+json", "path": "` + maps + `/big?dryRun=All", "body": ` + patch + `}`
			code, body := send(http.MethodPost, "/transaction", `{"requests": [`+one+strings.Repeat(","+one, 39)+`]}`, "")
			require.Equal(t, http.StatusRequestEntityTooLarge, code, "%.300s", body)
		}
	})
	t.Run("a fence tells nobody who holds a lease", func(t *testing.T) {
		lease := kind.Lease.New()
		lease.Namespace, lease.Name, lease.Spec.HolderIdentity = "kube-system", "lead", new("a")
		_, err := client.For(c, kind.Lease).Create(t.Context(), lease)
		require.NoError(t, err)
		for _, holder := range []string{"a", "b"} {
			code, body := send(http.MethodPost, maps, `{"metadata": {"name": "fenced"}}`, client.Fence{Namespace: "kube-system", Name: "lead", Holder: holder}.String())
			require.Equal(t, http.StatusForbidden, code, body)
			require.Contains(t, body, `cannot get resource \"leases\"`)
			code, body = send(http.MethodGet, maps+"/big", "", client.Fence{Namespace: "kube-system", Name: "lead", Holder: holder}.String())
			require.Equal(t, http.StatusOK, code, "%.300s", body)
		}
	})
	t.Run("what was is not for who may read what is", func(t *testing.T) {
		for _, path := range []string{"/history", "?resourceVersionMatch=Exact&resourceVersion=" + made.ResourceVersion} {
			code, body := send(http.MethodGet, maps+"/big"+path, "", "")
			require.Equal(t, http.StatusForbidden, code, "%s: %.300s", path, body)
			require.Contains(t, body, `cannot get resource \"configmaps/history\"`)
		}
		code, body := send(http.MethodGet, maps+"/big", "", "")
		require.Equal(t, http.StatusOK, code, "%.300s", body)
	})
	t.Run("ways around", func(t *testing.T) {
		for _, request := range []string{
			`{"method": "POST", "path": "/api/v1/namespaces/kube-system/configmaps", "body": {"metadata": {"name": "a"}}}`,
			`{"method": "POST", "path": "` + maps + `", "body": {"metadata": {"name": "a", "namespace": "kube-system"}}}`,
			`{"method": "POST", "path": "` + maps + `/../../kube-system/configmaps", "body": {"metadata": {"name": "a"}}}`,
			`{"method": "POST", "path": "/api/v1/namespaces/default%2f..%2fkube-system/configmaps", "body": {"metadata": {"name": "a"}}}`,
			`{"method": "POST", "path": "/api/v1/namespaces/default/%2e%2e/kube-system/configmaps", "body": {"metadata": {"name": "a"}}}`,
			`{"method": "POST", "path": "//transaction", "body": {"requests": []}}`,
			`{"method": "POST", "path": "/transaction/", "body": {"requests": []}}`,
			`{"method": "PATCH", "path": "` + maps + `/big/status", "contentType": "application/merge-patch+json", "body": {}}`,
			`{"method": "DELETE", "path": "` + maps + `/big/history"}`,
			`{"method": "PUT", "path": "/api/v1/namespaces/default/finalize", "body": {}}`,
			`{"method": "POST", "path": "/api/v1/namespaces/default/pods/a/binding", "body": {"metadata": {"name": "a"}, "target": {"name": "n"}}}`,
			`{"method": "POST", "path": "/api/v1/namespaces/default/pods/a/eviction", "body": {"metadata": {"name": "a"}}}`,
			`{"method": "DELETE", "path": "/api/v1/namespaces/default/services/a/proxy/x"}`,
			`{"method": "DELETE", "path": "/api/v1/watch/namespaces/default/configmaps/big"}`,
			`{"method": "DELETE", "path": "` + maps + `?fieldSelector=metadata.name%3Dbig"}`,
			`{"method": "post", "path": "` + maps + `", "body": {"metadata": {"name": "a"}}}`,
			`{"method": "POST", "path": "` + maps + `", "contentType": "application/json\r\nImpersonate-User: admin", "body": {"metadata": {"name": "a"}}}`,
			`{"method": "POST", "path": "` + maps + `", "body": ` + strings.Repeat("[", 9_990) + strings.Repeat("]", 9_990) + `}`,
			`{}`, `null`,
		} {
			code, body := send(http.MethodPost, "/transaction", `{"requests": [`+request+`]}`, "")
			require.True(t, code >= 400 && code < 500, "%.200s: %d %.300s", request, code, body)
		}
	})
}
