package podnetwork

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// nodes parses nodes of the form "name CIDRs addresses". The last two are comma-separated lists.
func nodes(text ...string) (out []*corev1.Node) {
	for _, t := range text {
		f := strings.Split(t, " ")
		n := &corev1.Node{}
		n.Name = f[0]
		if f[1] != "" {
			n.Spec.PodCIDRs = strings.Split(f[1], ",")
		}
		for a := range strings.SplitSeq(f[2], ",") {
			n.Status.Addresses = append(n.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeHostName, Address: f[0]}, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: a})
		}
		out = append(out, n)
	}
	return out
}

func TestPlan(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes  []string
		own    string
		routes map[string]string
	}{
		"alone":              {[]string{"a 10.244.0.0/24 10.0.0.1"}, "10.244.0.0/24", nil},
		"no range yet":       {[]string{"a  10.0.0.1", "b  10.0.0.2"}, "", nil},
		"three":              {[]string{"a 10.244.0.0/24 10.0.0.1", "b 10.244.1.0/24 10.0.0.2", "c 10.244.2.0/24 10.0.0.3"}, "10.244.0.0/24", map[string]string{"10.244.1.0/24": "10.0.0.2", "10.244.2.0/24": "10.0.0.3"}},
		"both families":      {[]string{"a 10.244.0.0/24,fd00::/64 10.0.0.1", "b 10.244.1.0/24,fd00:0:0:1::/64 10.0.0.2,fd99::2"}, "10.244.0.0/24 fd00::/64", map[string]string{"10.244.1.0/24": "10.0.0.2", "fd00:0:0:1::/64": "fd99::2"}},
		"no address of one":  {[]string{"a 10.244.0.0/24 10.0.0.1", "b 10.244.1.0/24,fd00:0:0:1::/64 10.0.0.2"}, "10.244.0.0/24", map[string]string{"10.244.1.0/24": "10.0.0.2"}},
		"one of its machine": {[]string{"a 10.244.0.0/24 10.0.0.1", "b 10.244.1.0/24 127.0.0.1"}, "10.244.0.0/24", nil},
	} {
		p := planFor("a", nodes(tt.nodes...))
		var own []string
		for _, r := range p.own {
			own = append(own, r.String())
		}
		require.Equal(t, tt.own, strings.Join(own, " "), name)
		want := map[netip.Prefix]netip.Addr{}
		for to, via := range tt.routes {
			want[netip.MustParsePrefix(to)] = netip.MustParseAddr(via)
		}
		require.Equal(t, want, p.routes, name)
	}
}

func TestPlanWithoutAddressOfAFamily(t *testing.T) {
	p := planFor("a", nodes("a 10.244.0.0/24,fd00::/64 10.0.0.1", "b 10.244.1.0/24,fd00:0:0:1::/64 10.0.0.2,fd99::2"))
	require.Equal(t, []netip.Prefix{netip.MustParsePrefix("fd00::/64")}, p.unrouted)
	require.Equal(t, netip.MustParseAddr("10.0.0.1"), p.address)
}

func TestConfiguration(t *testing.T) {
	require.JSONEq(t, `{"cniVersion": "1.0.0", "name": "keelson", "plugins": [
		{"type": "bridge", "bridge": "keelson0", "isGateway": true, "hairpinMode": true, "mtu": 1450, "ipam": {
			"type": "host-local", "ranges": [[{"subnet": "10.244.0.0/24"}], [{"subnet": "fd00::/64"}]], "routes": [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}]}},
		{"type": "portmap", "capabilities": {"portMappings": true}}]}`,
		string(cni([]netip.Prefix{netip.MustParsePrefix("10.244.0.0/24"), netip.MustParsePrefix("fd00::/64")}, 1450)))
	_, err := New(Config{CNIDir: "/none"})
	require.ErrorContains(t, err, `CNIDir: "/none", want the directory`)
}
