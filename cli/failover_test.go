package cli_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
)

func TestOnlyAGatewaysKubeconfigNamesTheMembers(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	own := "https://" + s.address
	front := strings.Replace(own, "127.0.0.1", "localhost", 1)
	for group, want := range map[string][]string{"keelson:gateways": {own}, "developers": nil} {
		created := user{t, filepath.Join(t.TempDir(), "kubeconfig")}
		s.do("kubeconfig create front --group %s -n shop --server %s --file %s", group, front, created.kubeconfig)
		cfg, err := https.LoadKubeconfig(created.kubeconfig)
		require.NoError(t, err)
		require.Equal(t, want, cfg.Servers)
		created.run("get cm").fails(t, 1, "shop")
	}
	s.run("kubeconfig create front -n Shop").fails(t, 2, "want the name of a namespace")
}
