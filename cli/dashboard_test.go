package cli_test

import (
	"io"
	"net/http"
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
