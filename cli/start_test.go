package cli_test

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestServerWarnsOfMistypedVariables(t *testing.T) {
	for _, name := range []string{"DATADIR", "STORAGE_QOUTA", "DRAIN_TIMEOUT", "BACKUP_PASSPHRASE", "COLOR"} {
		t.Setenv("KEELSON_"+name, "q")
	}
	p := run(t, "server --data-dir= --listen 127.0.0.1:0")
	p.await(t, "the API is at")
	require.Contains(t, p.stderr.String(), "KEELSON_DATADIR sets no flag; did you mean KEELSON_DATA_DIR?")
	require.Contains(t, p.stderr.String(), "did you mean KEELSON_STORAGE_QUOTA?")
	require.NotRegexp(t, "DRAIN_TIMEOUT|PASSPHRASE|COLOR", p.stderr.String())
}

func TestServerKeepsItsDataOnDisk(t *testing.T) {
	inHome(t)
	t.Setenv("KUBECONFIG", "")
	serve := func(flags string) *process {
		p := run(t, "server --listen 127.0.0.1:0 "+flags)
		p.await(t, "the data is in")
		return p
	}
	serve("--data-dir=").stop().succeeds(t)
	require.NoDirExists(t, "farm-data")

	first := serve("")
	start(t, farm(), configMap("name: kept", "k: v"), "apply", "-f", "-").succeeds(t)
	first.stop().succeeds(t)
	second := serve("")
	run(t, "get cm/kept").succeeds(t)
	second.stop().succeeds(t)

	require.NoError(t, os.Rename("farm-data", "moved"))
	require.NoError(t, os.WriteFile("farm-data", nil, 0o600))
	run(t, "server --listen 127.0.0.1:0").fails(t, 1, "set --data-dir or KEELSON_DATA_DIR")
}

func TestServerKeepsTokensOutOfItsLog(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	require.Equal(t, `agents join with the output of "farm token create agent" in KEELSON_TOKEN`+"\n", s.stdout.String())
	require.NotContains(t, s.do("token list"), "boxes")
}

func TestRemoteBackupsNeedAPassphrase(t *testing.T) {
	t.Parallel()
	serve := func(flags string) *process {
		app, stored := farm(), t.TempDir()
		app.BackupStorages = map[string]func(context.Context, string) (controlplane.BackupStorage, error){
			"vault": func(context.Context, string) (controlplane.BackupStorage, error) {
				return struct{ controlplane.BackupStorage }{controlplane.BackupDir(stored)}, nil
			},
		}
		return start(t, app, "", strings.Fields("server --data-dir= --listen 127.0.0.1:0 --backup-url vault://a "+flags)...)
	}
	serve("").fails(t, 2, "or pass --backup-unencrypted")
	passphrase := filepath.Join(t.TempDir(), "passphrase")
	require.NoError(t, os.WriteFile(passphrase, []byte("a long and secret passphrase"), 0o600))
	serve("--backup-unencrypted --backup-passphrase-file "+passphrase).fails(t, 2, "and --backup-unencrypted are both set")
	serve("--backup-unencrypted").await(t, "the API is at")
}

func TestTheLibrarysAdviceNamesFlags(t *testing.T) {
	t.Parallel()
	dirs := " --data-dir " + t.TempDir() + " --backup-dir " + t.TempDir()
	run(t, "server --listen 127.0.0.1:0 --restore-if-empty"+dirs).fails(t, 1, "--first-start")
}

func TestAgentRestartsWithItsDataDirectory(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	line, flags := "agent --data-dir "+t.TempDir()+" ", s.do("token create agent")
	withoutToken, _, _ := strings.Cut(flags, "--token")
	run(t, line+withoutToken).fails(t, 1, `"token create agent"`)
	first := run(t, line+flags+" --name not-this-host")
	s.until("status", "1 of 1 ready")
	first.stop().succeeds(t)
	s.until("status", "0 of 1 ready")

	second := run(t, line)
	second.await(t, "not-this-host has joined")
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
	start(t, app, "", "server", "--data-dir=", "--listen", "127.0.0.1:0").await(t, "the API is at")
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
