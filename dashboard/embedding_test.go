package dashboard_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
)

// application is a server of the embedding example.
type application struct {
	*httptest.Server
	t *testing.T
}

func embed(t *testing.T, cp *controlplane.ControlPlane) application {
	mux := http.NewServeMux()
	require.NoError(t, mount(mux, cp))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return application{server, t}
}

func startControlPlane(t *testing.T) *controlplane.ControlPlane {
	cp, err := controlplane.New(controlplane.Config{})
	require.NoError(t, err)
	run(t, cp)
	return cp
}

// open sends a request as a user. The response stays open until the test ends.
func (a application) open(user, method, path string) (code int, body io.Reader) {
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.URL+path, nil)
	require.NoError(a.t, err)
	r.SetBasicAuth(user, user+"'s password")
	response, err := a.Client().Do(r)
	require.NoError(a.t, err)
	a.t.Cleanup(func() { _ = response.Body.Close() })
	return response.StatusCode, response.Body
}

func (a application) read(user, method, path string, want int) string {
	code, body := a.open(user, method, path)
	text, err := io.ReadAll(body)
	require.NoError(a.t, err)
	require.Equal(a.t, want, code, "%s", text)
	return string(text)
}

func TestApplicationsLogin(t *testing.T) {
	app := embed(t, startControlPlane(t))
	page := app.read("ann", http.MethodGet, "/ui/?kind=namespaces", http.StatusOK)
	require.Contains(t, page, "app:ann")
	require.Contains(t, visible(page), "default")
	require.NotContains(t, page, "Log out")

	require.Contains(t, app.read("bob", http.MethodGet, "/ui/?kind=namespaces", http.StatusForbidden), "You do not have permission")
	require.NotContains(t, app.read("eve", http.MethodGet, "/ui/", http.StatusUnauthorized), "token")
	app.read("ann", http.MethodPost, "/ui/", http.StatusMethodNotAllowed)

	require.Contains(t, app.read("ann", http.MethodGet, "/cluster/api/v1/namespaces", http.StatusOK), `"default"`)
	app.read("bob", http.MethodGet, "/cluster/api/v1/namespaces", http.StatusForbidden)
}

func TestUserNeedsAControlPlane(t *testing.T) {
	_, err := dashboard.NewWithConfig(http.NotFoundHandler(), dashboard.Config{User: currentUser})
	require.ErrorContains(t, err, "Config.User")
}

func TestShutdownEndsOnlyItsOwnWatches(t *testing.T) {
	cp := startControlPlane(t)
	first, second := embed(t, cp), embed(t, cp)
	const watch = "/cluster/api/v1/namespaces?watch=true&fieldSelector=metadata.name%3Ddefault"
	_, ending := first.open("ann", http.MethodGet, watch)
	require.NoError(t, first.Config.Shutdown(t.Context()))
	_, err := io.ReadAll(ending)
	require.NoError(t, err, "the watch ends in order")

	code, staying := second.open("ann", http.MethodGet, watch)
	require.Equal(t, http.StatusOK, code)
	_, err = staying.Read(make([]byte, 1))
	require.NoError(t, err)
}

func TestApplicationsUsersHaveShares(t *testing.T) {
	limitMemory(t)
	cp := startControlPlane(t)
	grantNamespaces(t, cp, "app:bob")
	app := embed(t, cp)
	// A long query makes a watch expensive.
	watch := "/cluster/api/v1/namespaces?watch=true&padding=" + strings.Repeat("x", 60_000)
	code := http.StatusOK
	for n := 0; code == http.StatusOK && n < 100; n++ {
		code, _ = app.open("bob", http.MethodGet, watch)
	}
	require.Equal(t, http.StatusTooManyRequests, code)
	code, _ = app.open("ann", http.MethodGet, watch)
	require.Equal(t, http.StatusOK, code)
}

// limitMemory gives control planes that are created during the test small shares.
func limitMemory(t *testing.T) {
	before := debug.SetMemoryLimit(512 << 20)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
}

func grantNamespaces(t *testing.T, cp *controlplane.ControlPlane, user string) {
	_, err := client.Apply(t.Context(), cp.Client(), cp.Kinds(), []byte(`
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: watcher},
 rules: [{apiGroups: [""], resources: [namespaces], verbs: [watch]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: watcher},
 roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: watcher}, subjects: [{kind: User, name: "`+user+`"}]}`))
	require.NoError(t, err)
}
