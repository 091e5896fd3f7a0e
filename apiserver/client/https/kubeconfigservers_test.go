package https_test

import (
	"fmt"
	"log"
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

// With high availability, a kubeconfig lists every member, so that its clients can fail over.
func ExampleKubeconfig_servers() {
	data, err := https.Kubeconfig{Server: "https://a:6443", Servers: []string{"https://b:6443", "https://c:6443"}, Token: "s3cret"}.Encode()
	if err != nil {
		log.Fatal(err)
	}
	cfg, err := https.ParseKubeconfig(data)
	fmt.Println(cfg.Server, cfg.Servers, err)
	// Output: https://a:6443 [https://b:6443 https://c:6443] <nil>
}
