package https_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
)

func TestAKubeconfigNamesFurtherServers(t *testing.T) {
	data, err := https.Kubeconfig{Server: "https://a", Servers: []string{"https://b", "https://c"}}.Encode()
	require.NoError(t, err)
	for server, want := range map[string][]string{
		"https://a":     {"https://b", "https://c"},
		"https://b":     {"https://a", "https://c"},
		"https://proxy": nil,
	} {
		cfg, err := https.ParseKubeconfig([]byte(strings.Replace(string(data), "server: https://a", "server: "+server, 1)))
		require.NoError(t, err)
		require.Equal(t, server, cfg.Server)
		require.Equal(t, want, cfg.Servers)
	}
	_, err = https.ParseKubeconfig([]byte(strings.Replace(string(data), " servers:", " members:", 1)))
	require.ErrorContains(t, err, "members")
}
