package proxytest

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
)

// bareRule sets only the required fields.
func bareRule(name string, vip netip.AddrPort, backends ...netip.AddrPort) proxy.Rule {
	return proxy.Rule{
		Name: proxy.ServicePortName{Name: name}, IPv6: vip.Addr().Is6(),
		ClusterIPs: []netip.AddrPort{vip}, Internal: backends,
	}
}

func rotated[T any](list []T, n int) []T {
	n %= len(list)
	return slices.Concat(list[n:], list[:n])
}

func testHandMade(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "tcp", 3)
	vips := []netip.AddrPort{FreePort(t, h.VIP(1)), FreePort(t, h.VIP(2)), FreePort(t, h.VIP(3))}
	mapped := netip.AddrPortFrom(netip.AddrFrom16(servers[0].Addr.Addr().As16()), servers[0].Addr.Port())
	var conns []*Conn
	for round := range 4 {
		rules := []proxy.Rule{
			bareRule("web", vips[0], rotated(addrs(servers), round)...),
			bareRule(`the "new" café`, vips[1], mapped),
			bareRule("Users_2024", vips[2], servers[1].Addr, servers[1].Addr),
		}
		require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: rotated(rules, round)}))
		for _, vip := range vips {
			conn, err := Dial(vip)
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			conns = append(conns, conn)
		}
		for _, conn := range conns {
			got, err := conn.Ask("open")
			require.NoError(t, err, "the same rules in another order keep their connections")
			require.Equal(t, "open", got)
		}
	}
	require.Len(t, answers(t, vips[0], 60), 3)
	require.Equal(t, map[string]int{"b1": 2}, answers(t, vips[1], 2))
	require.Equal(t, map[string]int{"b2": 2}, answers(t, vips[2], 2))
}

func testHandMadeUDP(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "udp", 6)
	vip := FreePort(t, h.VIP(1))
	tcp := bareRule("dns", vip, h.servers(t, "tcp", 1)[0].Addr)
	apply := func(servers []*Server) {
		rule := bareRule("dns", vip, addrs(servers)...)
		rule.Protocol = corev1.ProtocolUDP
		require.NoError(t, dp.Apply(t.Context(), table(tcp, rule)))
		require.Equal(t, map[string]int{"b1": 1}, answers(t, vip, 1), "TCP and UDP can share a name")
	}
	apply(servers[:1])
	client := DialUDP(t, vip)
	for n := range servers {
		apply(rotated(servers[:n+1], 1))
		got, err := client.Ask("again")
		require.NoError(t, err)
		require.Equal(t, "b1 again", got, "a client keeps its backend when others are added")
	}
}

func testInvalidRules(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "tcp", 2)
	vip, other := FreePort(t, h.VIP(1)), FreePort(t, h.VIP(2))
	good := bareRule("web", vip, servers[0].Addr)
	require.NoError(t, dp.Apply(t.Context(), table(good)))
	for mistake, rules := range map[string][]proxy.Rule{
		"a repeated name":        {good, bareRule("web", other, servers[1].Addr)},
		"an address with port 0": {good, bareRule("bad", netip.AddrPortFrom(other.Addr(), 0), servers[1].Addr)},
		"no address":             {good, {Name: proxy.ServicePortName{Name: "bad"}}},
		"one invalid backend":    {bareRule("web", vip, netip.AddrPort{}, servers[0].Addr)},
	} {
		failed, rest := proxy.RuleErrors(dp.Apply(t.Context(), proxy.Table{Rules: rules}))
		require.NoError(t, rest, mistake)
		require.Len(t, failed, 1, mistake)
		require.Equal(t, rules[len(rules)-1].Name, failed[0].Rule, mistake)
		require.Equal(t, map[string]int{"b1": 4}, answers(t, vip, 4), "the rest is served despite %s", mistake)
		require.NoError(t, dp.Apply(t.Context(), table(good)), mistake)
		require.Equal(t, map[string]int{"b1": 4}, answers(t, vip, 4), "after correcting %s", mistake)
	}
}
