package systemobjects

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/wire"
)

func TestKubeadmConfig(t *testing.T) {
	const (
		head = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: " + wire.DefaultVersion + "\n"
		want = head + `networking:
  dnsDomain: cluster.local
  podSubnet: 10.201.0.0/16,fd00:201::/56
  serviceSubnet: 10.96.0.0/16
`
		edited = head + "# ours\nnetworking: {dnsDomain: corp, podSubnet: 10.5.0.0/16, serviceSubnet: 10.6.0.0/16}\n"
	)
	r := &Reconciler{cfg: Config{
		ServiceCIDRs: ServiceCIDRs{Primary: netip.MustParsePrefix("10.96.0.0/16")},
		PodCIDRs:     []netip.Prefix{netip.MustParsePrefix("10.201.0.0/16"), netip.MustParsePrefix("fd00:201::/56")},
	}}
	for name, c := range map[string]struct{ stored, want string }{
		"new":                {stored: "", want: want},
		"of 3444bd18":        {stored: head + `networking: {dnsDomain: cluster.local, serviceSubnet: "10.96.0.0/16"}`, want: want},
		"with one family":    {stored: head + "networking: {podSubnet: 10.201.0.0/16}", want: want},
		"with other keys":    {stored: head + "proxy: {disabled: true}", want: want + "proxy:\n  disabled: true\n"},
		"an administrator's": {stored: edited, want: edited},
		"not YAML":           {stored: "{", want: "{"},
		"of another shape":   {stored: "networking: none", want: "networking: none"},
	} {
		m := &corev1.ConfigMap{Data: map[string]string{clusterConfiguration: c.stored}}
		require.NoError(t, r.setKubeadmConfig(m), name)
		require.Equal(t, c.want, m.Data[clusterConfiguration], name)
	}
}
