package dashboard_test

import (
	"flag"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/certs/logintoken"
)

var browserScript = flag.String("browser", "", "copy of testdata/browser.js next to its npm packages; see .ci/browser")

// TestBrowser runs a cluster with process pods and one with agents, and lets testdata/browser.js use their dashboards in Chromium.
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
	mountFleet(t, mux)
	server := httptest.NewServer(mux)
	defer server.Close()

	cmd := exec.CommandContext(t.Context(), "node", *browserScript, server.URL)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	require.NoError(t, cmd.Run())
}

// mountFleet serves the dashboard of a healthy control plane with two agents. A POST to /fleet/break stops one of them, and adds a task
// that keeps failing and one with a long name. /fleet/token is the token of a tenant who has only a kubeconfig.
func mountFleet(t *testing.T, mux *http.ServeMux) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	cfg := fleetConfig()
	cfg.Listener = listener
	cfg.Manifest = `
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {namespace: default, name: bob},
 rules: [{apiGroups: [example.com], resources: [tasks], verbs: [get, list]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {namespace: default, name: bob},
 roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: bob}, subjects: [{kind: User, name: bob}]}`
	cp, err := controlplane.New(cfg)
	require.NoError(t, err)
	run(t, cp)
	runAgent(t, cp, "https://"+listener.Addr().String(), agentConfig("a"))
	stop := runAgent(t, cp, "https://"+listener.Addr().String(), agentConfig("b"))
	for _, name := range []string{"one", "two", "three"} {
		createTask(t, cp.Client(), "default", name, 3)
	}
	mux.Handle("/fleet/", dashboard.New(cp))
	mux.HandleFunc("POST /fleet/break", func(http.ResponseWriter, *http.Request) {
		stop()
		createTask(t, cp.Client(), "default", "crashloop", 0)
		createTask(t, cp.Client(), "default", strings.Repeat("long", 15), 0)
	})

	kubeconfig, err := cp.KubeconfigFor(t.Context(), authn.User{Name: "bob"})
	require.NoError(t, err)
	token, _, err := logintoken.New(kubeconfig.CertData, kubeconfig.KeyData, "default", time.Hour)
	require.NoError(t, err)
	mux.HandleFunc("GET /fleet/token", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, token) })
}
