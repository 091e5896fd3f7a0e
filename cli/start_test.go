package cli_test

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestServerWarnsOfMemoryAndMistypedVariables(t *testing.T) {
	for _, name := range []string{"DATADIR", "STORAGE_QOUTA", "DRAIN_TIMEOUT", "BACKUP_PASSPHRASE", "COLOR"} {
		t.Setenv("KEELSON_"+name, "q")
	}
	p := run(t, "server --listen 127.0.0.1:0")
	p.await(t, "the API is at")
	require.Contains(t, p.stderr.String(), "IN MEMORY")
	require.Contains(t, p.stderr.String(), "KEELSON_DATADIR sets no flag; did you mean KEELSON_DATA_DIR?")
	require.Contains(t, p.stderr.String(), "did you mean KEELSON_STORAGE_QUOTA?")
	require.NotRegexp(t, "DRAIN_TIMEOUT|PASSPHRASE|COLOR", p.stderr.String())
}

func TestServerKeepsTokensOutOfTheJournal(t *testing.T) {
	t.Setenv("JOURNAL_STREAM", "8:1")
	s := startServer(t, t.TempDir(), "")
	require.Contains(t, s.stdout.String(), "--token", "the variable is inherited, and the output goes elsewhere")
	require.NotContains(t, s.stderr.String(), "IN MEMORY")

	t.Setenv("NOTIFY_SOCKET", t.TempDir()+"/absent")
	s = startServer(t, t.TempDir(), "")
	require.Equal(t, `agents join with the flags from "farm token create agent"`+"\n", s.stdout.String())

	app := farm()
	app.AlwaysPrintToken = true
	p := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	p.await(t, "kubectl --kubeconfig")
	require.Contains(t, p.stdout.String(), "--token")
}

func TestAgentRestartsWithItsDataDirectory(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	line, flags := "agent --name a --data-dir "+t.TempDir()+" ", s.do("token create agent")
	withoutToken, _, _ := strings.Cut(flags, "--token")
	run(t, line+withoutToken).fails(t, 1, `"token create agent"`)
	first := run(t, line+flags)
	s.until("status", "1 of 1 ready")
	first.stop().succeeds(t)
	s.until("status", "0 of 1 ready")

	second := run(t, line)
	s.until("status", "1 of 1 ready")
	second.stop().succeeds(t)
	require.Contains(t, run(t, "logs --help").succeeds(t), "of the named Task")
}

func TestCommandsWorkThroughAnApplicationsMux(t *testing.T) {
	t.Parallel()
	app, started := farm(), make(chan *controlplane.ControlPlane, 1)
	app.Started = func(_ context.Context, cp *controlplane.ControlPlane) error {
		started <- cp
		return nil
	}
	start(t, app, "", "server", "--listen", "127.0.0.1:0").await(t, "the API is at")
	cp := <-started
	mux := http.NewServeMux()
	mux.Handle("/admin/", http.StripPrefix("/admin", cp.HandlerFor(authn.User{Name: "root", Groups: []string{"system:masters"}})))
	mux.Handle("/guest/", http.StripPrefix("/guest", cp.HandlerFor(authn.User{Name: "guest"})))
	site := httptest.NewTLSServer(mux)
	defer site.Close()
	ca := write(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: site.Certificate().Raw})))
	at := " --token x --certificate-authority " + ca + " --server " + site.URL

	require.Contains(t, run(t, "status"+at+"/admin").succeeds(t), "member-1")
	run(t, "backup verify "+write(t, run(t, "backup save -"+at+"/admin").succeeds(t))).succeeds(t)
	run(t, "status"+at+"/guest").fails(t, 1, "nonResourceURLs")
	run(t, "backup save -"+at+"/guest").fails(t, 1, "cluster-admin")
}
