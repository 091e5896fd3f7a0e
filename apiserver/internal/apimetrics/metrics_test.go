package apimetrics_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/internal/apimetrics"
)

func TestRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := apimetrics.New(apimetrics.Config{})
		scrape := func() string {
			w := httptest.NewRecorder()
			m.ServeAll(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			return w.Body.String()
		}
		var waits apimetrics.Waits
		apimetrics.WaitsOf(apimetrics.WithWaits(t.Context(), &waits)).Since(time.Now().Add(-2 * time.Second))
		apimetrics.WaitsOf(t.Context()).Since(time.Time{}) // an in-process request has none
		m.Observe(apimetrics.Request{Resource: "things", Code: 200}, 3*time.Second, &waits)
		m.Observe(apimetrics.Request{Resource: "pods", Code: 200}, time.Second, &waits)
		require.Regexp(t, `apiserver_request_duration_seconds_sum{.*"things".*} 3\n`, scrape())
		require.Regexp(t, `apiserver_request_sli_duration_seconds_sum{.*"things".*} 1\n`, scrape())

		m.Forget(func(r apimetrics.Request) bool { return r.Resource == "things" })
		require.NotContains(t, scrape(), "things")
		require.Regexp(t, `apiserver_request_total{.*"pods".*} 1\n`, scrape())
	})
}

func BenchmarkObserve(b *testing.B) {
	m := apimetrics.New(apimetrics.Config{})
	var waits apimetrics.Waits
	for b.Loop() {
		m.Observe(apimetrics.Request{Verb: "GET", Version: "v1", Resource: "pods", Scope: "resource", Component: "apiserver", Code: 200}, time.Millisecond, &waits)
	}
}
