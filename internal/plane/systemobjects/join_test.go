package systemobjects

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
)

func TestKubeletDNS(t *testing.T) {
	machine := netip.MustParseAddr("10.0.0.7")
	for at, want := range map[string]string{
		"10.0.0.1:53":   `clusterDNS: ["10.0.0.1"]`,
		":53":           `clusterDNS: ["10.0.0.7"]`,
		"0.0.0.0:53":    `clusterDNS: ["10.0.0.7"]`,
		"[::]:53":       `clusterDNS: ["10.0.0.7"]`,
		"[fd00::1]:53":  `clusterDNS: ["fd00::1"]`,
		"10.0.0.1:5353": "",
		"10.0.0.1:0":    "",
		"":              "",
		"127.0.0.1:53":  "",
	} {
		require.Equal(t, want, kubeletDNS(at, machine), at)
	}
	require.Empty(t, kubeletDNS("0.0.0.0:53", netip.Addr{}), "no other machine reaches this one")
}

func TestKubeconfigIsParsedOnlyWhenItChanges(t *testing.T) {
	kubeconfig := func(server string) string {
		data, err := https.Kubeconfig{Server: server}.Encode()
		require.NoError(t, err)
		return string(data)
	}
	var cache parsedKubeconfig
	for _, server := range []string{"https://192.0.2.1", "https://192.0.2.2"} {
		first, err := cache.parse(kubeconfig(server))
		require.NoError(t, err)
		require.Equal(t, server, first.Server)

		again, err := cache.parse(kubeconfig(server))
		require.NoError(t, err)
		require.Same(t, first, again)

		_, err = cache.parse("{")
		require.Error(t, err)
	}
}
