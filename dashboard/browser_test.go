package dashboard_test

import (
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
)

var browserScript = flag.String("browser", "", "copy of testdata/browser.js next to its npm packages; see .ci/browser")

// TestBrowser runs a cluster with process pods, and lets testdata/browser.js use its dashboard in Chromium.
func TestBrowser(t *testing.T) {
	if *browserScript == "" {
		t.Skip("needs Chromium: run .ci/browser test")
	}
	f := start(t, keelson.Config{Listen: "127.0.0.1:0", DataDir: t.TempDir(), StopPods: true, Nodes: []keelson.NodeConfig{{Name: "node-1"}, {Name: "node-2"}, {Name: "node-3"}}})
	manifest, err := os.ReadFile("testdata/shop.yaml")
	require.NoError(t, err)
	f.apply(string(manifest), client.ManagedBy("release-pipeline"))

	mux := http.NewServeMux()
	mux.Handle("/tools/ui/", http.StripPrefix("/tools/ui", f.ui))
	mux.Handle("/cluster/", http.StripPrefix("/cluster", f.Cluster))
	mux.HandleFunc("POST /outage", func(http.ResponseWriter, *http.Request) {
		f.intercept.Store(new(func(w http.ResponseWriter, _ *http.Request) bool {
			http.Error(w, "no quorum", http.StatusServiceUnavailable)
			return true
		}))
	})
	mux.HandleFunc("DELETE /outage", func(http.ResponseWriter, *http.Request) { f.intercept.Store(nil) })
	server := httptest.NewServer(mux)
	defer server.Close()

	cmd := exec.CommandContext(t.Context(), "node", *browserScript, server.URL)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	require.NoError(t, cmd.Run())
}
