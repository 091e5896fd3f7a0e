package cli_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/cli"
)

const foreignKubeconfig = `current-context: prod
clusters: [{name: prod, cluster: {server: "https://127.0.0.1:1"}}]
contexts: [{name: prod, context: {cluster: prod, user: prod}}]
users: [{name: prod, user: {token: s3cret}}]
`

func TestAnotherClustersKubeconfigIsKept(t *testing.T) {
	t.Parallel()
	app := farm()
	app.Kubeconfig = write(t, foreignKubeconfig)
	s := startServer(t, t.TempDir(), "")
	s.run("kubeconfig create alice --file %s", app.Kubeconfig).fails(t, 1, app.Kubeconfig+" is left unchanged")
	s.run("kubeconfig create alice --file %s", s.kubeconfig).fails(t, 1, "is left unchanged")
	s.do("kubeconfig create alice --file %s", s.newUser("alice").kubeconfig)
	start(t, app, "", "server", "--data-dir=", "--listen", "127.0.0.1:0").fails(t, 1, app.Kubeconfig+" is left unchanged")
	require.Equal(t, foreignKubeconfig, read(t, app.Kubeconfig))

	before := read(t, s.kubeconfig)
	run(t, "server --data-dir= --listen 127.0.0.1:0 --kubeconfig "+s.kubeconfig).fails(t, 1, "another cluster, which runs at")
	require.Equal(t, before, read(t, s.kubeconfig))
}

func TestServerWithAReadOnlyWorkingDirectory(t *testing.T) {
	inHome(t)
	require.NoError(t, os.Chmod(".", 0o500))
	if os.WriteFile("probe", nil, 0o600) == nil {
		t.Skip("this user can write to any directory")
	}
	t.Setenv("TMPDIR", t.TempDir()+"/absent")
	t.Setenv("KUBECONFIG", "")
	t.Setenv("KEELSON_DATA_DIR", t.TempDir())
	app := func() cli.App { return cli.App{Kubeconfig: "kubeconfig"} }
	start(t, app(), "", "server", "--listen", "127.0.0.1:0", "--dashboard", "127.0.0.1:0").await(t, "kubectl --kubeconfig")
	start(t, app(), "", "get", "namespaces").succeeds(t)
}

func TestKubeconfigVariableListsFiles(t *testing.T) {
	s := startServer(t, t.TempDir(), "")
	names := strings.NewReplacer("OURS", s.kubeconfig, "ABSENT", filepath.Join(t.TempDir(), "absent"), "EMPTY", write(t, ""),
		"FOREIGN", write(t, foreignKubeconfig), "CHOICE", write(t, "current-context: keelson"), ":", string(os.PathListSeparator))
	for list, want := range map[string]string{
		":OURS": "", "OURS:": "", "OURS:OURS": "", "ABSENT:OURS": "", "EMPTY:OURS": "", "OURS:FOREIGN": "",
		"CHOICE:OURS": "files are not merged", "ABSENT:ABSENT": "absent",
	} {
		t.Setenv("KUBECONFIG", names.Replace(list))
		if p := run(t, "get namespaces"); want == "" {
			p.succeeds(t)
		} else {
			p.fails(t, 1, want)
		}
	}
}

func TestDefaultKubeconfigMustBeForKeelson(t *testing.T) {
	home := inHome(t)
	t.Setenv("KUBECONFIG", "")
	require.NoError(t, os.Mkdir(filepath.Join(home, ".kube"), 0o700))
	for version, isKeelson := range map[string]bool{"v1.37.1+k3s1": false, "v1.37.2+keelson.896201d6": true} {
		mock := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			assert.True(t, isKeelson || r.URL.Path == "/version", "%s %s", r.Method, r.URL)
			fmt.Fprintf(w, `{"gitVersion": %q}`, version)
		}))
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: mock.Certificate().Raw})
		require.NoError(t, https.Kubeconfig{Server: mock.URL, CAData: ca, Token: "x"}.Write(filepath.Join(home, ".kube", "config")))
		if isKeelson {
			start(t, cli.App{}, "", "certificate", "list").succeeds(t)
		} else {
			start(t, cli.App{}, "", "delete", "pods", "--all").fails(t, 1, "does not run Keelson")
			start(t, cli.App{}, "", "token", "revoke", "abcdef").fails(t, 1, "does not run Keelson")
		}
		mock.Close()
	}
}

func TestKustomizationIsNamed(t *testing.T) {
	t.Parallel()
	bare := filepath.Join(t.TempDir(), "kustomization.yaml")
	require.NoError(t, os.WriteFile(bare, []byte("resources: [a.yaml]"), 0o600))
	nowhere := user{t, write(t, foreignKubeconfig)}
	for _, file := range []string{bare, write(t, "{apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization}")} {
		nowhere.run("apply -f %s", file).fails(t, 1, "kubectl kustomize")
	}
}
