package proxytest

import (
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
)

// RunRouted tests a kernel dataplane on a node that routes traffic between a pod and an external client. It must be
// called inside [InNamespace]. The dataplane function receives the pod CIDR, and RunRouted closes the dataplane that it
// returns.
func RunRouted(t *testing.T, dataplane func(t *testing.T, pods netip.Prefix) proxy.Dataplane) {
	prefix, at := netip.MustParsePrefix, netip.MustParseAddrPort
	pod := NewNeighbour(t, prefix("10.1.0.1/24"), prefix("10.1.0.2/24"))
	outside := NewNeighbour(t, prefix("192.0.2.1/24"), prefix("192.0.2.9/24"))
	ip(t, "route", "add", "default", "via", outside.Addr.String())
	var server *Server
	pod.Do(t, func() { server = NewServer(t, "tcp", "pod", pod.Addr) })
	dp := dataplane(t, prefix("10.1.0.0/24"))
	defer func() { require.NoError(t, dp.Close()) }()

	rule := RuleFor("web", corev1.ProtocolTCP, at("10.96.0.1:80"), server.Addr)
	rule.ExternalIPs, rule.NodePort, rule.External = []netip.AddrPort{at("198.51.100.1:80")}, 30080, rule.Internal
	here := func(_ *testing.T, f func()) { f() }
	const answered, refused, silent = "pod", "refused", "no answer"
	try := func(from func(*testing.T, func()), to string) (got string) {
		from(t, func() {
			c, err := net.DialTimeout("tcp", to, 300*time.Millisecond)
			switch {
			case err == nil:
				_ = c.Close()
				got = answered
			case os.IsTimeout(err):
				got = silent
			default:
				got = refused
			}
		})
		return got
	}
	check := func(name string, want map[string][3]string) {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, dp.Apply(t.Context(), table(rule)))
			for to, from := range want {
				require.Equal(t, from, [3]string{try(outside.Do, to), try(pod.Do, to), try(here, to)}, "%s from outside, a pod and the node", to)
			}
		})
	}
	t.Run("IPv6", func(t *testing.T) {
		own := NewServer(t, "tcp", "own", netip.IPv6Loopback())
		six := RuleFor("six", corev1.ProtocolTCP, at("[fd00::1]:80"), own.Addr)
		six.NodePort, six.External = 30086, six.Internal
		require.NoError(t, dp.Apply(t.Context(), table(six)))
		name, err := Which(at("[::1]:30086"))
		require.NoError(t, err)
		require.Equal(t, "own", name)
	})
	check("PolicyCluster", map[string][3]string{
		"10.96.0.1:80":    {answered, answered, answered},
		"198.51.100.1:80": {answered, answered, answered},
		"192.0.2.1:30080": {answered, answered, answered},
		// Linux sends nothing from a loopback address to the pod: a process on the node may be using the port there.
		"127.0.0.1:30080": {refused, refused, refused},
	})
	rule.External, rule.ExternalLocal = nil, true
	check("PolicyLocalWithoutLocalEndpoint", map[string][3]string{
		"10.96.0.1:80":    {answered, answered, answered},
		"198.51.100.1:80": {silent, answered, answered},
		"192.0.2.1:30080": {silent, answered, answered},
	})
	rule.External = rule.Internal
	check("PolicyLocal", map[string][3]string{
		"198.51.100.1:80": {answered, answered, answered},
		"192.0.2.1:30080": {answered, answered, answered},
	})
	rule.Internal, rule.External = nil, nil
	check("NobodyChosen", map[string][3]string{
		"10.96.0.1:80":    {silent, silent, silent},
		"192.0.2.1:30080": {silent, silent, silent},
	})
	rule.Backends = nil
	check("NoEndpoints", map[string][3]string{
		"10.96.0.1:80":    {refused, refused, refused},
		"198.51.100.1:80": {refused, refused, refused},
		"192.0.2.1:30080": {refused, refused, refused},
	})
}
