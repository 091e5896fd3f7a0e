package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/latency"
)

func TestWriteDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct {
			value, method, path string
			want                time.Duration
		}{
			{"", http.MethodPost, "/api/v1/namespaces", defaultWriteDelay},
			{"1s", http.MethodPatch, "/api/v1/namespaces/a", time.Second},
			{"0", http.MethodDelete, "/api/v1/namespaces/a", 0},
			{"", http.MethodGet, "/api/v1/namespaces/a", 0},
			{"", http.MethodGet, "/apis/apps/v1", 0},
			{"", http.MethodGet, "/api/v1/pods?watch=true", 0},
			{"", http.MethodGet, "/api/v1/pods?resourceVersion=0", 0},
			{"1s", http.MethodGet, "/api/v1/pods", latency.ListDelays * time.Second},
			{"1s", http.MethodGet, "/apis/apps/v1/namespaces/a/deployments", latency.ListDelays * time.Second},
		} {
			var handled time.Time
			delay, err := parseWriteDelay(tt.value)
			require.NoError(t, err)
			h := delayWrites(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handled = time.Now() }), delay)
			h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/api/v1/nodes", nil))
			start := time.Now()
			h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(tt.method, tt.path, nil))
			require.Equal(t, tt.want, handled.Sub(start), "%+v", tt)
		}
	})
	for _, value := range []string{"3", "-1s"} {
		_, err := parseWriteDelay(value)
		require.ErrorContains(t, err, writeDelayVariable)
	}
}
