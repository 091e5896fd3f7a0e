package dashboard_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// charts returns the text alternatives of a page's charts.
func (b *tab) charts(query string) []string {
	b.t.Helper()
	return links(b.source(query, http.StatusOK), `role="img" aria-label="([^"]*)"`)
}

func TestCharts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, agents := startFleet(t)
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		fleet.Advance(10 * time.Minute)
		createTask(t, fleet.Client(), "default", "crashes", 0)
		require.NoError(t, client.For(fleet.Client(), tasks).Delete(t.Context(), "default", "three"))
		fleet.Advance(20 * time.Minute)
		require.Equal(t, []string{
			"Units by state in the last hour: 3 ready, with a peak of 3 now; 0 waiting, with a peak of 1 21m ago",
			"Failed runs in the last hour: 1 failed in total, with a peak of 1 20m ago",
			"Queue in the last hour: 0 queued, with a peak of 1 21m ago",
		}, ann.charts("?"))
		require.Contains(t, ann.text("?"), "Incomplete: only the last 30m")
		require.Contains(t, ann.source("?", http.StatusOK), `<rect class="known" x="29"`)

		agents["a"].Cut()
		agents["b"].Cut()
		fleet.Advance(40 * time.Minute)
		require.NotContains(t, ann.text("?"), "Incomplete:")
		require.Equal(t, []string{
			"Units by state in the last hour: 0 ready, with a peak of 3 41m ago; 3 agent lost, with a peak of 3 now",
			"Failed runs in the last hour: 0 failed in total",
			"Queue in the last hour: 0 queued",
		}, ann.charts("?"))

		fleet.RestartControlPlane()
		fleet.Advance(2 * time.Minute)
		ann = logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		require.Regexp(t, `3 agent lost .* Incomplete: only the last 2m`, ann.text("?"))
	})
}

func TestTenantsSeeOnlyTheirOwnFigures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, _ := startFleet(t)
		cp := fleet.ControlPlane()
		grantTasks(t, cp, "bobs", "list")
		createTask(t, fleet.Client(), "bobs", "crashes", 0)
		fleet.Advance(2 * time.Minute)
		ann, bob := logIn(t, dashboard.New(cp), "admin-token"), logIn(t, dashboard.New(cp), "bob-token")
		require.Contains(t, ann.text("?"), "3 ready 1 waiting")
		require.Equal(t, []string{
			"Units by state in the last hour: 1 ready, with a peak of 1 now",
			"Failed runs in the last hour: 1 failed in total, with a peak of 1 2m ago",
			"Queue in the last hour: 0 queued",
		}, bob.charts("?ns=bobs"))
		require.Equal(t, bob.charts("?ns=bobs"), ann.charts("?ns=bobs"))
		require.Empty(t, bob.charts("?"))
		require.Empty(t, bob.charts("?ns=default"))

		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodGet, adminapi.CapacityPath+"?resource=workers.example.com&name=a&total=true", nil)
		cp.HandlerFor(authn.User{Name: "bob"}).ServeHTTP(w, r)
		require.JSONEq(t, "{}", w.Body.String())
	})
}
