package systemobjects

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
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
