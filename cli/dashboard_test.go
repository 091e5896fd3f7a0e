package cli_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/dashboard"
)

func TestApplicationsDashboard(t *testing.T) {
	t.Parallel()
	serve := func(cfg dashboard.Config) *process {
		app := farm()
		app.Dashboard = cfg
		return start(t, app, "", "server", "--data-dir=", "--listen", "127.0.0.1:0", "--dashboard", "127.0.0.1:0")
	}
	url := serve(dashboard.Config{Title: "Render farm"}).await(t, `the dashboard is at (\S+)\n`)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	require.NoError(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Contains(t, string(page), "Log in · Render farm")

	serve(dashboard.Config{Links: []dashboard.Link{{URL: "/runbook"}}}).fails(t, 1, "Config.Links[0]")
	anyone := func(*http.Request) (authn.User, bool) { return authn.User{Name: "ann"}, true }
	serve(dashboard.Config{User: anyone}).fails(t, 1, "App.Dashboard.User is set")
}

// visit returns the code and the text of the dashboard's overview for a token.
func (r ranch) visit(token string) (int, string) {
	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, r.dashboard, http.NoBody)
	require.NoError(r.t, err)
	request.Close = true
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := http.DefaultClient.Do(request)
	require.NoError(r.t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	require.NoError(r.t, err)
	return response.StatusCode, string(page)
}

func TestATenantGetsATokenForTheDashboard(t *testing.T) {
	t.Parallel()
	admin := startRanch(t)
	ann := admin.newUser("ann", "tenant")
	ann.applyBarn("red", 1, "")
	token := strings.TrimSpace(ann.run("token create dashboard").succeeds(t))
	code, page := ann.visit(token)
	require.Equal(t, http.StatusOK, code)
	require.Contains(t, page, `class="user" title="ann"`)
	require.Contains(t, page, `href="?kind=barns.farm.example.com&amp;ns=default"`, "the kubeconfig's namespace")
	require.NotRegexp(t, "meadow|kind=secrets", page)

	t.Log("the API does not accept it")
	ann.run("get barns --token "+token).fails(t, 1, "does not accept the credentials")
	ann.run("token create dashboard --token "+token).fails(t, 1, "no client certificate")
	ann.run("token create dashboard --uses 1").fails(t, 2, "apply only to a token for agents")

	t.Log("it would have the permissions of the certificate, and not those of an impersonated user")
	content, err := os.ReadFile(admin.kubeconfig)
	require.NoError(t, err)
	asAnn := admin
	asAnn.kubeconfig = filepath.Join(t.TempDir(), "kubeconfig")
	impersonating := strings.Replace(string(content), "    client-certificate-data:", "    as: ann\n    client-certificate-data:", 1)
	require.NoError(t, os.WriteFile(asAnn.kubeconfig, []byte(impersonating), 0o600))
	asAnn.run("token create dashboard").fails(t, 1, `impersonates "ann"`)

	t.Log("it is revoked with the kubeconfig")
	admin.run("kubeconfig revoke ann").succeeds(t)
	code, page = ann.visit(token)
	require.Equal(t, http.StatusUnauthorized, code)
	require.Contains(t, page, "token create dashboard")
	ann.run("token create dashboard").fails(t, 1, "does not accept the credentials")
}
