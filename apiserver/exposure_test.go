package apiserver_test

import (
	"context"
	"encoding/base64"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
)

const dryCreation = "/api/v1/namespaces?dryRun=All"

// respond returns the code of a request with a Namespace as its body. header has pairs of a name and a value.
func respond(ctx context.Context, h http.Handler, method, target string, header ...string) int {
	r := httptest.NewRequestWithContext(ctx, method, "https://api.example"+target, strings.NewReader(`{"metadata":{"name":"new"}}`))
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code
}

type hostSession struct{}

func TestAnotherOriginCannotUseTheBrowsersLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := start(t, func(cfg *apiserver.Config) {
			login := authn.Func(func(r *http.Request) (authn.User, bool, error) {
				return authn.User{Name: "ann"}, r.Header.Get("Cookie") != "" || r.Context().Value(hostSession{}) != nil, nil
			})
			cfg.Authenticator = authn.Union(login, authn.Tokens(map[string]authn.User{"secret": {Name: "bob"}}))
		})
		ctx := context.WithValue(t.Context(), hostSession{}, true)
		const foreign, exec = "https://other.example", "/api/v1/namespaces/default/pods/p/exec?command=id"
		anyToken := "base64url.bearer.authorization.k8s.io." + base64.RawURLEncoding.EncodeToString([]byte("any"))
		embedded := s.HandlerFor(authn.User{Name: "ann"})
		for name, h := range map[string]http.Handler{"HandlerFor": embedded, "Authenticator": s} {
			send := func(method, target string, header ...string) int {
				return respond(ctx, h, method, target, append(header, "Cookie", "session=1")...)
			}
			for _, header := range [][]string{
				{}, {"Origin", "https://api.example"}, {"Sec-Fetch-Site", "same-origin", "Origin", "https://proxy.example"},
			} {
				require.Equal(t, http.StatusCreated, send(http.MethodPost, dryCreation, header...), "%s %v", name, header)
			}
			denied := []int{http.StatusUnauthorized, http.StatusForbidden}
			for _, header := range [][]string{
				{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", foreign}, {"Origin", "null"},
				{"Origin", "http://api.example"}, {"Origin", foreign, "Sec-WebSocket-Protocol", anyToken},
			} {
				require.Contains(t, denied, send(http.MethodPost, dryCreation, header...), "%s %v", name, header)
				require.Contains(t, denied, send(http.MethodDelete, "/api/v1/namespaces/new", header...), "%s %v", name, header)
				require.Equal(t, http.StatusOK, send(http.MethodGet, "/api/v1/namespaces", header...), "%s %v", name, header)
				for _, target := range []string{exec, "/api/v1/namespaces?watch=true"} {
					code := send(http.MethodGet, target, append(header, "Connection", "Upgrade", "Upgrade", "websocket")...)
					require.Contains(t, denied, code, "%s %s %v", name, target, header)
				}
			}
		}

		withToken := []string{"Origin", foreign, "Authorization", "Bearer secret"}
		require.Equal(t, http.StatusCreated, respond(ctx, s, http.MethodPost, dryCreation, withToken...))
		require.Equal(t, http.StatusForbidden, respond(ctx, embedded, http.MethodPost, dryCreation, withToken...))
	})
}

func TestASocketNeedsAnAuthorizer(t *testing.T) {
	for want, authorizer := range map[int]authz.Authorizer{http.StatusForbidden: nil, http.StatusCreated: authz.AllowAll()} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := start(t, func(cfg *apiserver.Config) {
				cfg.Authenticator = authn.Tokens(map[string]authn.User{"ann": {Name: "ann"}, "admin": authn.System("admin")})
				cfg.AllowAnonymous, cfg.Authorizer = true, authorizer
			})
			socket := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{})
			require.Equal(t, want, respond(socket, s, http.MethodPost, dryCreation))
			require.Equal(t, want, respond(socket, s, http.MethodPost, dryCreation, "Authorization", "Bearer ann"))
			require.Equal(t, want, respond(socket, s.HandlerFor(authn.User{Name: "ann"}), http.MethodPost, dryCreation))

			require.Equal(t, http.StatusCreated, respond(socket, s, http.MethodPost, dryCreation, "Authorization", "Bearer admin"))
			require.Equal(t, http.StatusOK, respond(socket, s, http.MethodGet, "/livez"))
			require.Equal(t, http.StatusCreated, respond(t.Context(), s, http.MethodPost, dryCreation), "in this process")
		})
	}
}
