package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

func TestSandboxesOnContainerd(t *testing.T) {
	endpoint := os.Getenv("CONTAINER_RUNTIME_ENDPOINT")
	if endpoint == "" {
		t.Skip("needs a containerd at CONTAINER_RUNTIME_ENDPOINT, and its network namespace")
	}
	testenv.NeedNftables(t)
	m, join := startMemberAt(t, testport.Reserve(t).String(), testport.Reserve(t).String(), nil)
	cmd := here().program(t, append([]string{"agent", "--name", "m", "--containerd", endpoint, "--data-dir", t.TempDir()}, join...)...)
	require.NoError(t, cmd.Start())
	defer func() { // so that it removes its containers
		defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cmd.Wait())
	}()

	manifest, err := os.ReadFile("pool.yaml")
	require.NoError(t, err)
	changes := strings.NewReplacer("python:3.13-alpine", "example.com/busybox:1", "idleSeconds: 10", "idleSeconds: 2", "date >>", "id -u >>",
		"python3 -m http.server --bind 127.0.0.1 --directory files $PORT", "httpd -f -h files -p 127.0.0.1:$PORT")
	file := filepath.Join(t.TempDir(), "pool.yaml")
	require.NoError(t, os.WriteFile(file, []byte(changes.Replace(string(manifest))), 0o600))
	m.run("apply", "-f", file)

	alice := m.run("invite", "alice")
	address := m.claim(alice, "work")
	starts := strings.TrimSuffix(address, "/") + "/starts"
	before := m.retry(alice, http.MethodGet, starts)
	require.Contains(t, before, "200 1000")
	m.awaitSleep(address)
	require.Contains(t, m.retry(alice, http.MethodGet, starts), before+"\n1000")
}
