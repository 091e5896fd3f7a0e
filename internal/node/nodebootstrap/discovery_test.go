package nodebootstrap

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

// TestNoOtherAuthorityIsTrusted simulates a man in the middle that adds its own CA to the cluster's.
func TestNoOtherAuthorityIsTrusted(t *testing.T) {
	cluster, err := pki.NewCA("keelson", 0)
	require.NoError(t, err)
	other, err := pki.NewCA("keelson", 0)
	require.NoError(t, err)
	for _, shown := range [][]byte{cluster.CertPEM(), slices.Concat(cluster.CertPEM(), other.CertPEM()), slices.Concat(other.CertPEM(), cluster.CertPEM())} {
		got, err := caIn(shown, cluster.KeyHash())
		require.NoError(t, err)
		require.Equal(t, string(cluster.CertPEM()), string(encodeCA(got)))
	}
	_, err = caIn(other.CertPEM(), cluster.KeyHash())
	require.ErrorContains(t, err, other.KeyHash())
	_, err = caIn([]byte("nothing"), cluster.KeyHash())
	require.ErrorContains(t, err, "no CA certificate")
}

func TestServersOf(t *testing.T) {
	e := &corev1.Endpoints{Subsets: []corev1.EndpointSubset{
		{Addresses: []corev1.EndpointAddress{{IP: "10.0.0.1"}, {IP: "127.0.0.1"}}, Ports: []corev1.EndpointPort{{Port: 6443}}},
		{Addresses: []corev1.EndpointAddress{{IP: "fd00::1"}}, Ports: []corev1.EndpointPort{{Port: 443}}},
	}}
	require.Equal(t, []string{"https://10.0.0.1:6443", "https://[fd00::1]:443"}, serversOf(e))
	require.Empty(t, serversOf(&corev1.Endpoints{}))
}
