package cli_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

func TestMoveBetweenDisks(t *testing.T) {
	t.Parallel()
	stored := t.TempDir()
	flags := "--restore-if-empty --backup-dir " + stored
	a := startServer(t, t.TempDir(), flags+" --first-start")
	a.apply(fmt.Sprintf(aTask, "kept", 1))
	a.stop().succeeds(t)

	dir := filepath.Join(t.TempDir(), "new")
	b := startServer(t, dir, flags+" --audit-log "+filepath.Join(dir, "audit.log"))
	b.do("get task kept")
	var ofB controlplane.StoredBackup
	b.decode("backup save", &ofB)
	require.Regexp(t, `(?s)\(before a restore\).*`+ofB.Cluster+` \(this one\)`, b.do("backup list"))
	require.Regexp(t, `Next restore: +keelson-\w+-`+ofB.Cluster, b.do("status"))
	b.stop().succeeds(t)

	dir = t.TempDir()
	file := filepath.Join(dir, "my.backup")
	require.NoError(t, os.WriteFile(file, []byte(read(t, filepath.Join(stored, ofB.Name))), 0o600))
	startServer(t, dir, "--restore "+file+" --audit-log "+filepath.Join(dir, "audit.log")).do("get task kept")

	run(t, "server --listen 127.0.0.1:0 --data-dir "+a.dir+" "+flags).fails(t, 1, "--ignore-newer-backups")
	a = startServer(t, a.dir, flags+" --ignore-newer-backups")
	status := a.run("status")
	status.fails(t, 1, "")
	require.Contains(t, status.stdout.String(), "would not bring this cluster back")
	require.Contains(t, a.do("backup list"), ofB.Cluster+" (another)")

	a.run("backup delete %s", ofB.Cluster).fails(t, 1, "not confirmed")
	a.run("backup delete %s ../keys --yes", ofB.Cluster).fails(t, 1, `no backup has the name or the cluster ID "../keys"`)
	require.Equal(t, "deleted "+ofB.Name+"\n", run(t, "backup delete "+ofB.Name+" --yes --from "+stored).succeeds(t))
	a.do("backup delete %s --yes", ofB.Cluster)
	require.NotContains(t, a.do("backup list"), ofB.Cluster)
	a.do("backup save")
	a.until("status -o json", `"problems": []`)
}

func TestTokensBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	own := "https://" + s.address
	front := strings.Replace(own, "127.0.0.1", "localhost", 1)
	require.Contains(t, s.do("token create agent"), "--join "+own+" ")
	require.Contains(t, s.do("token create agent --server %s", front), "--join "+front+","+own+" ")
	require.Contains(t, s.do("token create member --server %s", front), "--join "+own+" ", "members connect directly")
	s.do("token revoke --all-members --yes")
}

// userOfMock returns a user of a server that has only a handler.
func userOfMock(t *testing.T, handler http.HandlerFunc) user {
	mock := httptest.NewTLSServer(handler)
	t.Cleanup(mock.Close)
	u := user{t, filepath.Join(t.TempDir(), "kubeconfig")}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: mock.Certificate().Raw})
	require.NoError(t, https.Kubeconfig{Server: mock.URL, CAData: ca, Token: "x"}.Write(u.kubeconfig))
	return u
}

func TestOlderServerIsNamed(t *testing.T) {
	t.Parallel()
	u := userOfMock(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"kind": "Status", "code": 405, "message": "the server does not allow this method"}`, http.StatusMethodNotAllowed)
	})
	for _, line := range []string{"backup save " + filepath.Join(t.TempDir(), "backup"), "token create member", "member move-leader"} {
		u.run("%s", line).fails(t, 1, "it may run an older release")
	}
}

func TestStatusWaitsOutAnElection(t *testing.T) {
	t.Parallel()
	var looks atomic.Int32
	u := userOfMock(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == adminapi.ProblemsPath:
			fmt.Fprint(w, `{}`)
		case r.URL.Path != adminapi.StatusPath:
			http.NotFound(w, r)
		case looks.Add(1) == 1:
			fmt.Fprint(w, `{"members": [{"name": "a", "problem": "there is no quorum"}]}`)
		default:
			fmt.Fprint(w, `{"members": [{"name": "a", "healthy": true}]}`)
		}
	})
	require.NotContains(t, u.do("status"), "member recover")
}

func TestErrorNamesTheProgramOnce(t *testing.T) {
	t.Parallel()
	app := farm()
	app.Name = "keelson"
	p := start(t, app, "", "backup", "verify", write(t, "")).wait()
	require.Equal(t, "keelson: verify: the backup is empty\n", p.stderr.String())
}
