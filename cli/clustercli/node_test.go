package clustercli

import (
	"context"
	"io"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/tests/supervisortest"
	"github.com/keelson-dev/keelson/runtime/process"
)

func TestMain(m *testing.M) {
	process.Main()
	goleak.VerifyTestMain(m)
}

var joinFlags = "--join=https://127.0.0.1:1 --ca-hash=sha256:" + strings.Repeat("0", 64) + " --name=n "

// parse applies the flags of the node command, and runs nothing.
func parse(args []string) (*node, error) {
	n := &node{cfg: &keelson.JoinConfig{}}
	cmd := n.command(&cmdline.App{})
	cmdline.Finalize(cmd)
	if err := cmd.ParseFlags(args); err != nil {
		return nil, err
	}
	return n, cmd.ValidateArgs(cmd.Flags().Args())
}

// TestNode makes the binary join a cluster and run a process there.
func TestNode(t *testing.T) {
	cluster, err := keelson.New(keelson.Config{Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	defer func() {
		cancel()
		require.NoError(t, <-ended)
	}()
	hash, err := cluster.CAHash(ctx)
	require.NoError(t, err)
	token, err := cluster.JoinToken(ctx, time.Hour)
	require.NoError(t, err)
	dir := t.TempDir()
	root := New(App{Node: &keelson.JoinConfig{}}).Root
	cmdline.Finalize(root)
	root.SetArgs([]string{
		"node", "--join", cluster.URL(), "--ca-hash", hash, "--token", token, "--name", "rack-1", "--data-dir", dir,
		"--node-labels", "disk=ssd", "--register-with-taints", "dedicated=db:PreferNoSchedule",
	})
	here, leave := context.WithCancel(ctx)
	left := make(chan error, 1)
	go func() { left <- root.ExecuteContext(here) }()
	stopNode := sync.OnceValue(func() (sandboxes int) {
		leave()
		assert.NoError(t, <-left)
		return supervisortest.RemoveSandboxes(t, filepath.Join(dir, "nodes", "rack-1", "runtime"))
	})
	defer stopNode()

	pod := kind.Pod.New()
	pod.Namespace, pod.Name = "default", "hello"
	pod.Spec.RestartPolicy = corev1.RestartPolicyNever
	pod.Spec.Containers = []corev1.Container{{Name: "c", Image: "none", Command: []string{"echo", "hello"}}}
	_, err = client.For(cluster.Client(), kind.Pod).Create(ctx, pod)
	require.NoError(t, err)
	pods := controller.NewInformer(cluster.Client(), kind.Pod, controller.InformerConfig{})
	go func() { _ = pods.Run(ctx) }()
	_, err = pods.WaitFor(ctx, "default", "hello", func(p *corev1.Pod, ok bool) bool { return ok && p.Status.Phase == corev1.PodSucceeded })
	require.NoError(t, err)
	logs, err := cluster.Client().(client.Streamer).Logs(ctx, "default", "hello", corev1.PodLogOptions{})
	require.NoError(t, err)
	text, err := io.ReadAll(logs)
	require.NoError(t, err)
	require.NoError(t, logs.Close())
	require.Equal(t, "hello\n", string(text))
	registered, err := client.For(cluster.Client(), kind.Node).Get(ctx, "", "rack-1")
	require.NoError(t, err)
	require.Equal(t, "ssd", registered.Labels["disk"])
	require.Contains(t, registered.Spec.Taints, corev1.Taint{Key: "dedicated", Value: "db", Effect: corev1.TaintEffectPreferNoSchedule})
	require.Equal(t, 1, stopNode(), "the command leaves its pods for the next start")

	again, err := parse([]string{"--data-dir", dir})
	require.NoError(t, err)
	require.Equal(t, []string{cluster.URL()}, again.cfg.Servers)
	require.Equal(t, hash, again.cfg.CAHash)
}

func TestMistakes(t *testing.T) {
	for want, args := range map[string][]string{
		"--join is required":               {"--data-dir", t.TempDir()},
		`unknown argument "x"`:             {"x"},
		"--pod-cidr needs --services":      {"--pod-cidr=10.244.0.0/16"},
		"--pod-interface needs --services": {"--pod-interface=cni0"},
		`"fd00::": want CIDRs`:             {"--services", "--pod-cidr=10.244.0.0/16,fd00::"},
	} {
		_, err := parse(args)
		require.ErrorContains(t, err, want)
	}
}

func TestPodCIDRFlag(t *testing.T) {
	o, err := parse(strings.Fields(joinFlags + "--services --pod-cidr=10.244.0.0/16,fd00::/48"))
	require.NoError(t, err)
	require.Equal(t, []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00::/48")}, o.podCIDRs)
}

func TestStandardLayoutFlag(t *testing.T) {
	for flags, want := range map[string][2]bool{ // required, preferred
		"-v": {}, "--runtime=/x": {false, true}, "--runtime=/x --standard-layout": {true, false}, "--runtime=/x --standard-layout=false": {},
	} {
		o, err := parse(strings.Fields(joinFlags + flags))
		require.NoError(t, err)
		require.Equal(t, want, [2]bool{o.cfg.Node.Kubelet.StandardLayout, o.cfg.Node.PreferStandardLayout}, flags)
	}
}
