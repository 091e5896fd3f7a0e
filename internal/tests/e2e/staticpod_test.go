package e2e_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// TestStaticPodOfAJoinedNode checks that mirror pods pass the node authorizer, NodeRestriction and the other admission plugins.
func TestStaticPodOfAJoinedNode(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0"})
	cfg := joinable(t, cluster, "rack-2")
	cfg.Node.StaticPodPath = t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(cfg.Node.StaticPodPath, "web.yaml"), []byte(`apiVersion: v1
kind: Pod
metadata: {name: web, namespace: kube-system}
spec:
  priorityClassName: system-node-critical
  containers: [{name: main, image: app, command: [serve], resources: {limits: {cpu: 100m}}}]`), 0o600))
	defer joined(t, cfg)()
	pods := client.For(cluster.Client(), kind.Pod)
	var mirror *corev1.Pod
	replaced := func() bool {
		p, err := pods.Get(t.Context(), "kube-system", "web-rack-2")
		if err != nil {
			return false
		}
		if _, ready := controller.PodReady(p); !ready || (mirror != nil && p.UID == mirror.UID) {
			return false
		}
		mirror = p
		return true
	}
	require.Eventually(t, replaced, time.Minute, 20*time.Millisecond)
	require.NoError(t, pods.Delete(t.Context(), "kube-system", "web-rack-2"))
	require.Eventually(t, replaced, time.Minute, 20*time.Millisecond)
	logs, err := cluster.Client().(client.Streamer).Logs(t.Context(), "kube-system", "web-rack-2", corev1.PodLogOptions{})
	require.NoError(t, err)
	text, err := io.ReadAll(logs)
	require.NoError(t, err)
	require.NoError(t, logs.Close())
	require.NotEmpty(t, text)
}
