package languages

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/runtime/process"
)

var (
	python      = flag.String("python", "", "a Python interpreter that has the package kubernetes")
	nodeModules = flag.String("node-modules", "", "a node_modules directory with @kubernetes/client-node and ws")
)

// The scripts in testdata know these too.
const (
	logLines = 50_000
	echoPort = "7000"
)

func TestMain(m *testing.M) {
	process.Main() // supervises pods
	if ip := os.Getenv("ECHO_IP"); ip != "" {
		log.Fatal(echo(ip))
	}
	os.Exit(m.Run())
}

// echo is the process of the pod: it writes 5 MB of log, and echoes what it receives on a TCP port.
func echo(ip string) error {
	listener, err := net.Listen("tcp", net.JoinHostPort(ip, echoPort))
	if err != nil {
		return err
	}
	var text strings.Builder
	for i := range logLines {
		fmt.Fprintf(&text, "%099d\n", i)
	}
	fmt.Print(text.String())
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			_, _ = io.Copy(conn, conn)
			_ = conn.Close()
		}()
	}
}

func TestPython(t *testing.T) {
	if *python == "" {
		t.Skip("no -python: compat/languages/run installs the client and runs this test")
	}
	runScript(t, *python, "testdata/client_test.py", "-v")
}

func TestJavaScript(t *testing.T) {
	if *nodeModules == "" {
		t.Skip("no -node-modules: compat/languages/run installs the client and runs this test")
	}
	dir := t.TempDir() // Node.js looks for modules beside the script
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
	require.NoError(t, os.Symlink(*nodeModules, filepath.Join(dir, "node_modules")))
	runScript(t, "node", filepath.Join(dir, "client.test.mjs"))
}

// runScript runs a command against a new cluster with the pod default/echo and the ConfigMap default/before. When the command
// prints the line "restart", the cluster restarts. While it is unreachable, the ConfigMap before is replaced with after.
func runScript(t *testing.T, command ...string) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	address := testport.Reserve(t).String()
	cfg := keelson.Config{Listen: address, DataDir: t.TempDir(), Nodes: []keelson.NodeConfig{{Name: "n1"}}, StopPods: true}
	cluster, stop := start(t, cfg)
	self, err := os.Executable()
	require.NoError(t, err)
	_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), fmt.Appendf(nil, `
{apiVersion: v1, kind: ConfigMap, metadata: {name: before, labels: {watched: "yes"}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: echo}, spec: {terminationGracePeriodSeconds: 1, containers: [{name: c, image: echo, command: [%q],
  env: [{name: ECHO_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]}]}}`, self))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		logs, err := cluster.Client().(client.Streamer).Logs(ctx, "default", "echo", corev1.PodLogOptions{TailLines: new(int64(1))})
		if err != nil {
			return false
		}
		defer func() { _ = logs.Close() }()
		last, err := io.ReadAll(logs)
		return err == nil && string(last) == fmt.Sprintf("%099d\n", logLines-1)
	}, time.Minute, 50*time.Millisecond, "the pod has not written its log")
	kubeconfig, err := cluster.Kubeconfig(ctx)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "config")
	require.NoError(t, kubeconfig.Write(file))

	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "KUBECONFIG="+file, "TMPDIR="+t.TempDir()), os.Stderr
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	restarted := false
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if lines.Text() != "restart" {
			t.Log(lines.Text())
			continue
		}
		stop()
		cfg.Listen = testport.Reserve(t).String()
		cluster, stop = start(t, cfg) // on another port
		require.NoError(t, client.For(cluster.Client(), kind.ConfigMap).Delete(ctx, "default", "before"))
		_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(`{apiVersion: v1, kind: ConfigMap, metadata: {name: after, labels: {watched: "yes"}}}`))
		require.NoError(t, err)
		stop()
		cfg.Listen = address
		start(t, cfg)
		restarted = true
	}
	require.NoError(t, cmd.Wait())
	require.True(t, restarted, "the script has not run its informer test")
}

// start runs a cluster until stop is called.
func start(t *testing.T, cfg keelson.Config) (cluster *keelson.Cluster, stop func()) {
	t.Helper()
	cluster, err := keelson.New(cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	require.NoError(t, cluster.Ready(t.Context()))
	return cluster, stop
}
