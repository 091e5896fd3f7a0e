package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

func TestArtifacts(t *testing.T) {
	testenv.Long(t)
	testenv.Need(t, "curl", "curl", "--version")
	self, err := os.Executable()
	require.NoError(t, err)
	dir, address := t.TempDir(), testport.Reserve(t).String()
	ci := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), self, args...)
		cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), asProgram+"=1"), t.Output()
		return cmd
	}
	server := ci("server", "--listen", "127.0.0.1:0", "--artifacts", address)
	join := startServer(t, server, ci("token", "create", "agent", "--kubeconfig", "kubeconfig"))
	runner := ci(append([]string{"runner", "--name", "r1"}, join...)...)
	t.Cleanup(func() { _ = server.Wait() })
	require.NoError(t, runner.Start())
	defer func() {
		require.NoError(t, runner.Process.Signal(syscall.SIGTERM))
		require.NoError(t, runner.Wait())
	}()
	cfg, err := https.LoadKubeconfig(filepath.Join(dir, "kubeconfig"))
	require.NoError(t, err)
	in := &installation{t: t}
	in.client, err = https.New(cfg)
	require.NoError(t, err)
	defer in.client.Close()

	manifest, err := os.ReadFile("artifacts.yaml")
	require.NoError(t, err)
	kinds, err := kind.NewSet(jobs.Kind())
	require.NoError(t, err)
	apply := func(text string) {
		_, err := client.Apply(t.Context(), in.client, kinds, []byte(text), client.InNamespace("default"))
		require.NoError(t, err)
	}
	upload, download, _ := strings.Cut(strings.ReplaceAll(string(manifest), "127.0.0.1:8080", address), "---\n")
	apply(upload)
	in.await(jobs, "upload", agent.Succeeded, "r1")
	apply(download)
	require.Equal(t, "built by upload", in.firstLine("download"))

	bound := func() error { return nil }
	other := filepath.Join(dir, "ci-server", "artifacts", "other")
	require.NoError(t, store(other, "private", strings.NewReader("of another team"), bound))
	in.submit(jobs, "mistakes", WorkSpec{Artifacts: true, Script: `token=$(cat "$KEELSON_TOKEN_DIR/artifacts"); url=http://` + address + `
		status() { curl -s --path-as-is -o /dev/null -w '%{http_code} ' -H "Authorization: Bearer $token" "$@" || true; }
		status $url/private; status $url/../other/private; status $url/..; status $url/
		truncate -s 65M large; status -T large $url/large >/dev/null; status $url/large
		status -X DELETE $url/report.txt; status $url/report.txt; (token=; status $url/private); echo $token`})
	require.Equal(t, "404 400 400 400 404 200 404 401 ***", in.firstLine("mistakes"))

	require.Error(t, store(other, "late", strings.NewReader(""), func() error { return os.ErrPermission }))
	require.NoFileExists(t, filepath.Join(other, "late"))
	for i := 1; i < maxArtifacts; i++ {
		require.NoError(t, store(other, strings.Repeat("a", i), strings.NewReader(""), bound))
	}
	require.ErrorContains(t, store(other, "b", strings.NewReader(""), bound), "too many")
	require.NoError(t, store(other, "a", strings.NewReader("a replacement"), bound))
}
