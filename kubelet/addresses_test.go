package kubelet

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestDualStackAddresses(t *testing.T) {
	c := Config{NodeName: "a", Address: "10.0.0.1", SecondaryAddress: "FD99:0::1"}
	require.NoError(t, c.checkAddresses())
	require.Equal(t, []corev1.NodeAddress{
		{Type: corev1.NodeInternalIP, Address: "10.0.0.1"}, {Type: corev1.NodeInternalIP, Address: "fd99::1"}, {Type: corev1.NodeHostName, Address: "a"},
	}, c.nodeAddresses())

	sandbox := []string{"fd00::5", "10.244.0.5", "10.245.0.5", "fd01::5"}
	require.Equal(t, []string{"10.244.0.5", "fd00::5"}, c.podIPs(sandbox))
	require.Equal(t, []string{"fd00::5"}, c.podIPs(sandbox[:1]))
	c.Address, c.SecondaryAddress = "fd99::1", ""
	require.Equal(t, []string{"fd01::5", "10.244.0.5"}, c.podIPs(sandbox[1:]))

	for _, c.SecondaryAddress = range []string{"fd99::2", "0.0.0.0", "eth0"} {
		require.ErrorContains(t, c.checkAddresses(), "Config.SecondaryAddress")
	}
}
