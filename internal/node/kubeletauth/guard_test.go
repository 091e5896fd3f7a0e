package kubeletauth_test

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/node/kubeletauth"
)

// reviewer authenticates every token as a user of that name, who has only the permission "verb:subresource" that the name specifies.
type reviewer struct {
	client.Client
	down, revoked bool
}

func (a *reviewer) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	if a.down {
		return nil, errors.New("connection refused")
	}
	switch r := req.Object.(type) {
	case *authenticationv1.TokenReview:
		r.Status = authenticationv1.TokenReviewStatus{Authenticated: !a.revoked, User: authenticationv1.UserInfo{Username: r.Spec.Token}}
	case *authorizationv1.SubjectAccessReview:
		want := r.Spec.ResourceAttributes
		r.Status.Allowed = want.Name == "n" && r.Spec.User == want.Verb+":"+want.Subresource
	}
	return &client.Response{Object: req.Object}, nil
}

func guarded(t *testing.T, api *reviewer) func(method, path, token string) int {
	g, err := kubeletauth.New("n", api, kubeletauth.Direct{}, x509.NewCertPool, zap.NewNop())
	require.NoError(t, err)
	h := g.Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	return func(method, path, token string) int {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
		r.Header.Set("Authorization", "Bearer "+token)
		h.ServeHTTP(w, r)
		return w.Code
	}
}

func TestPermissions(t *testing.T) {
	do := guarded(t, &reviewer{})
	users := []string{"get:proxy", "create:proxy", "delete:proxy", "get:pods", "get:healthz", "get:configz", "get:metrics", "get:stats", "get:log"}
	for _, tc := range []struct {
		method, path string
		allowed      []string
	}{
		{"GET", "/pods", []string{"get:proxy", "get:pods"}},
		{"GET", "/healthz/ping", []string{"get:proxy", "get:healthz"}},
		{"GET", "/configz", []string{"get:proxy", "get:configz"}},
		{"HEAD", "/metrics/probes", []string{"get:metrics"}},
		{"GET", "/stats/summary", []string{"get:stats"}},
		{"GET", "/logs/", []string{"get:log"}},
		{"GET", "/containerLogs/a/b/c", []string{"get:proxy"}},
		{"GET", "/debug/pprof/heap", []string{"get:proxy"}},
		{"GET", "/exec/a/b/c", []string{"create:proxy"}},
		{"GET", "/metrics/../exec/a/b/c", []string{"create:proxy"}},
		{"GET", "/exec/a/b/..%2F..%2F..%2Fmetrics/c", []string{"create:proxy"}},
		{"GET", "/%65xec/a/b/c", nil},
		{"DELETE", "/localVolumes/v", nil},
	} {
		var allowed []string
		for _, user := range users {
			if code := do(tc.method, tc.path, user); code == http.StatusOK {
				allowed = append(allowed, user)
			} else {
				require.Equal(t, http.StatusForbidden, code)
			}
		}
		require.Equal(t, tc.allowed, allowed, tc.path)
		require.Equal(t, http.StatusUnauthorized, do(tc.method, tc.path, ""), tc.path)
	}
}

func TestHealthzNeedsNoCredentials(t *testing.T) {
	do := guarded(t, &reviewer{down: true})
	require.Equal(t, http.StatusOK, do("GET", "/healthz", ""))
	require.Equal(t, http.StatusUnauthorized, do("POST", "/healthz", ""))
	require.Equal(t, http.StatusUnauthorized, do("GET", "/healthz/../pods", ""))
}

func TestOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &reviewer{}
		do := guarded(t, api)
		require.Equal(t, http.StatusOK, do("GET", "/metrics", "get:metrics"))
		require.Equal(t, http.StatusOK, do("GET", "/pods", "get:pods"))
		api.down = true
		require.Equal(t, http.StatusOK, do("GET", "/metrics/cadvisor", "get:metrics"))
		require.Equal(t, http.StatusServiceUnavailable, do("GET", "/stats/summary", "get:metrics"))
		require.Equal(t, http.StatusServiceUnavailable, do("GET", "/metrics", "other"))
		require.Equal(t, http.StatusServiceUnavailable, do("GET", "/pods", "get:pods"))
		time.Sleep(6 * time.Minute)
		require.Equal(t, http.StatusServiceUnavailable, do("GET", "/metrics", "get:metrics"))

		api.down = false
		require.Equal(t, http.StatusOK, do("GET", "/metrics", "get:metrics"))
		api.revoked = true
		require.Equal(t, http.StatusUnauthorized, do("GET", "/metrics", "get:metrics"))
		api.down = true
		require.Equal(t, http.StatusServiceUnavailable, do("GET", "/metrics", "get:metrics"), "the last decision counts")
	})
}
