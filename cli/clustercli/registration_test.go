package clustercli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/cli"
)

func TestRegistrationFlagsAddToTheDefaults(t *testing.T) {
	cfg := &keelson.JoinConfig{}
	cfg.Node.Kubelet.Labels = map[string]string{"app": "x", "disk": "hdd"}
	cfg.Node.Kubelet.Taints = []corev1.Taint{{Key: "a", Value: "old", Effect: "NoSchedule"}, {Key: "a", Effect: "NoExecute"}}
	cmd := NewNode(cfg)
	cli.Finalize(cmd)
	require.NoError(t, cmd.ParseFlags([]string{
		"--node-labels=disk=ssd, example.com/empty=", "--node-labels=rack = 7", "--register-with-taints=",
		"--register-with-taints=a=new:NoSchedule, example.com/b:PreferNoSchedule", "--register-with-taints=c=:NoExecute",
	}))
	require.Equal(t, map[string]string{"app": "x", "disk": "ssd", "example.com/empty": "", "rack": "7"}, cfg.Node.Kubelet.Labels)
	require.Equal(t, []corev1.Taint{
		{Key: "a", Effect: "NoExecute"}, {Key: "a", Value: "new", Effect: "NoSchedule"},
		{Key: "example.com/b", Effect: "PreferNoSchedule"}, {Key: "c", Effect: "NoExecute"},
	}, cfg.Node.Kubelet.Taints)
}

func TestRegistrationSettings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.yaml")
	require.NoError(t, os.WriteFile(path, []byte("register-with-taints:\n- a:NoSchedule\n- b=c:NoExecute\n"), 0o600))
	t.Setenv("KEELSON_NODE_LABELS", "disk=ssd")
	n, err := parse(append(strings.Fields(joinFlags), "--config", path))
	require.NoError(t, err)
	require.Equal(t, map[string]string{"disk": "ssd"}, n.cfg.Node.Kubelet.Labels)
	want := []corev1.Taint{{Key: "a", Effect: "NoSchedule"}, {Key: "b", Value: "c", Effect: "NoExecute"}}
	require.Equal(t, want, n.cfg.Node.Kubelet.Taints)
}

func TestRegistrationMistakes(t *testing.T) {
	for flag, want := range map[string]string{
		"--node-labels=a=b,disk":                     `"disk": want KEY=VALUE`,
		"--node-labels==b":                           "invalid key",
		"--node-labels=a=b=c":                        "invalid value",
		"--node-labels=a=" + strings.Repeat("x", 64): "invalid value",
		"--register-with-taints=a=b":                 `"a=b": want KEY=VALUE:EFFECT`,
		"--register-with-taints=a:noschedule":        "with the effect NoSchedule",
		"--register-with-taints=a:NoSchedule-":       "with the effect NoSchedule",
		"--register-with-taints=:NoSchedule":         "invalid key",
		"--register-with-taints=a=b c:NoSchedule":    "invalid value",
	} {
		_, err := parse([]string{flag})
		require.ErrorContains(t, err, want, flag)
	}
}

func TestRegistrationFlagsYieldToTheApplication(t *testing.T) {
	cfg := &keelson.JoinConfig{}
	commands := New(App{Node: cfg})
	own := commands.Node.Flags().String("node-labels", "", "")
	inherited := commands.Root.PersistentFlags().String("register-with-taints", "", "")
	cli.Finalize(commands.Root)
	require.NoError(t, commands.Node.ParseFlags([]string{"--node-labels=a=b", "--register-with-taints=any text"}))
	require.Equal(t, []string{"a=b", "any text"}, []string{*own, *inherited})
	require.Empty(t, cfg.Node.Kubelet.Labels)
}
