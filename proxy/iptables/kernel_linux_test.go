package iptables_test

import (
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/iptables"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestRouted(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		proxytest.RunRouted(t, func(t *testing.T, pods netip.Prefix) proxy.Dataplane {
			dp, err := iptables.New(iptables.Config{PodCIDRs: []netip.Prefix{pods}})
			require.NoError(t, err)
			return dp
		})
	})
}

// Docker makes a machine drop all forwarded packets that no rule accepts.
func TestForwardingIsLetThrough(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		run(t, "-P", "FORWARD", "DROP")
		dp, err := iptables.New(iptables.Config{})
		require.NoError(t, err)
		prefix := netip.MustParsePrefix
		pod := proxytest.NewNeighbour(t, prefix("10.1.0.1/24"), prefix("10.1.0.2/24"))
		outside := proxytest.NewNeighbour(t, prefix("192.0.2.1/24"), prefix("192.0.2.9/24"))
		var server *proxytest.Server
		pod.Do(t, func() { server = proxytest.NewServer(t, "tcp", "pod", pod.Addr) })
		rule := proxytest.RuleFor("web", corev1.ProtocolTCP, netip.MustParseAddrPort("10.96.0.1:80"), server.Addr)
		rule.NodePort, rule.External = 30080, rule.Internal
		require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{rule}}))
		outside.Do(t, func() {
			name, err := proxytest.Which(netip.MustParseAddrPort("192.0.2.1:30080"))
			require.NoError(t, err)
			require.Equal(t, "pod", name)
		})
	})
}

func run(t *testing.T, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "iptables", args...).CombinedOutput()
	require.NoError(t, err, string(out))
}

func TestAFlushIsNoticed(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		dp, err := iptables.New(iptables.Config{})
		require.NoError(t, err)
		require.NoError(t, dp.Verify(t.Context()), "nothing was put there yet")
		server := proxytest.NewServer(t, "tcp", "b", loopback(2)(1))
		rule := proxytest.RuleFor("web", corev1.ProtocolTCP, proxytest.FreePort(t, loopback(1)(1)), server.Addr)
		for _, flush := range [][]string{{"-t", "nat", "-F"}, {"-F"}, {"-t", "nat", "-F", "OUTPUT"}} {
			require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{rule}}))
			require.NoError(t, dp.Verify(t.Context()))
			_, err := proxytest.Which(rule.ClusterIPs[0])
			require.NoError(t, err)
			run(t, flush...)
			require.ErrorContains(t, dp.Verify(t.Context()), "is gone", "after iptables %s", flush)
		}
	})
}

func TestRoutedByInterface(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		proxytest.RunRouted(t, func(t *testing.T, pods netip.Prefix) proxy.Dataplane {
			out, err := exec.CommandContext(t.Context(), "ip", "route", "show", pods.String()).Output() // CIDR dev NAME ...
			require.NoError(t, err)
			dp, err := iptables.New(iptables.Config{PodInterface: strings.Fields(string(out))[2]})
			require.NoError(t, err)
			return dp
		})
		_, err := iptables.New(iptables.Config{PodInterface: "br0 -j ACCEPT"})
		require.ErrorContains(t, err, "PodInterface")
	})
}

// Changing from one table to another with Update gives the same rules in the kernel as Apply of the second table.
func TestUpdatesLeadWhereApplyDoes(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		dp, err := iptables.New(iptables.Config{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}})
		require.NoError(t, err)
		saved := func() []string {
			out, err := exec.CommandContext(t.Context(), "iptables-save").Output()
			require.NoError(t, err)
			return slices.Sorted(func(yield func(string) bool) {
				for line := range strings.Lines(string(out)) {
					if !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, ":") && !yield(line) {
						return
					}
				}
			})
		}
		require.Error(t, dp.Update(t.Context(), proxy.Diff(proxy.Table{}, sample())), "there is no table yet")
		last := sample()
		require.NoError(t, dp.Apply(t.Context(), last))
		fewer, moved, local := sample(), sample(), sample()
		fewer.Rules = fewer.Rules[1:]
		moved.Rules[0].Internal, moved.Rules[0].External, moved.Rules[2].Sources = moved.Rules[2].Internal, moved.Rules[2].Internal, nil
		local.Rules[2].External, local.Rules[2].ExternalLocal = nil, true
		for i, next := range []proxy.Table{fewer, moved, {}, sample(), local, fewer, fewer} {
			require.NoError(t, dp.Update(t.Context(), proxy.Diff(last, next)), "step %d", i)
			got := saved()
			require.NoError(t, dp.Apply(t.Context(), next))
			require.Equal(t, saved(), got, "step %d", i)
			last = next
		}
		twice := proxytest.RuleFor("twice", corev1.ProtocolTCP, netip.MustParseAddrPort("10.96.0.99:80"))
		more := proxy.Changes{Added: []proxy.Rule{twice}}
		require.NoError(t, dp.Update(t.Context(), more))
		more.Added[0].Name.Name = "other"
		require.ErrorContains(t, dp.Update(t.Context(), more), "belongs to another service port already")
		require.NoError(t, dp.Remove(t.Context()))
		require.NotContains(t, strings.Join(saved(), ""), "KLN-", "nothing is left behind")
		require.NoError(t, dp.Remove(t.Context()), "nor is it missed")
	})
}
