package profiling_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/telemetry/profiling"
)

func TestServe(t *testing.T) {
	const gzip = "\x1f\x8b"
	for _, tc := range []struct {
		name, query string
		code        int
		body        string
	}{
		{"", "", 200, "heap\n"},
		{"heap", "gc=1", 200, gzip},
		{"goroutine", "debug=1", 200, "TestServe"},
		{"profile", "seconds=0.01", 200, gzip},
		{"profile", "seconds=NaN", 400, "want a number"},
		{"heap", "seconds=1", 400, "-base"},
		{"cmdline", "", 404, "unknown profile"},
	} {
		w := httptest.NewRecorder()
		profiling.Serve(w, httptest.NewRequest(http.MethodGet, "/?"+tc.query, nil), tc.name)
		require.Equal(t, tc.code, w.Code, tc)
		require.Contains(t, w.Body.String(), tc.body)
	}
}
