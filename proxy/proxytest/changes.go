package proxytest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
)

// checked is a dataplane under test. It checks what holds for every call of Apply.
type checked struct {
	proxy.Dataplane
	t      *testing.T
	plain  proxy.Dataplane // has the optional interfaces
	closed func() error
}

func newChecked(t *testing.T, dp proxy.Dataplane) *checked {
	c := &checked{Dataplane: dp, t: t, plain: dp, closed: sync.OnceValue(dp.Close)}
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func (c *checked) Apply(ctx context.Context, table proxy.Table) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // a dataplane that keeps the context stops working
	before := fmt.Sprint(table.Rules)
	err := c.Dataplane.Apply(ctx, table)
	require.Equal(c.t, before, fmt.Sprint(table.Rules), "Apply must not change its table")
	return err
}

func (c *checked) Close() error { return c.closed() }

func requireRefused(t *testing.T, to netip.AddrPort, why string) {
	t.Helper()
	_, err := Which(to)
	require.Error(t, err, why)
}

func testAddresses(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "tcp", 1)
	first, second, third := FreePort(t, h.VIP(1)), FreePort(t, h.VIP(2)), FreePort(t, h.VIP(3))
	rule := RuleFor("web", corev1.ProtocolTCP, first, servers[0].Addr)
	require.NoError(t, dp.Apply(t.Context(), table(rule)))

	rule.ClusterIPs = sorted(second, third)
	require.NoError(t, dp.Apply(t.Context(), table(rule)))
	for _, vip := range rule.ClusterIPs {
		require.Equal(t, map[string]int{"b1": 2}, answers(t, vip, 2), "a rule is served at each of its new addresses")
	}
	requireRefused(t, first, "a rule is no longer served at its old address")
}

func testNames(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "tcp", 3)
	var rules []proxy.Rule
	for i, s := range servers {
		rules = append(rules, RuleFor("web", corev1.ProtocolTCP, FreePort(t, h.VIP(i+1)), s.Addr))
	}
	rules[1].Name.Port, rules[2].Name.Namespace = "metrics", "other"
	require.NoError(t, dp.Apply(t.Context(), table(rules[0], rules[1], rules[2])))
	for i, rule := range rules {
		require.Equal(t, map[string]int{servers[i].Name: 4}, answers(t, rule.ClusterIPs[0], 4), "%s has its own backend", rule.Name)
	}
}

func testUnselected(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "tcp", 2)
	vip := FreePort(t, h.VIP(1))
	rule := RuleFor("web", corev1.ProtocolTCP, vip, addrs(servers)...)
	rule.Internal = []netip.AddrPort{servers[0].Addr}
	require.NoError(t, dp.Apply(t.Context(), table(rule)))
	require.Equal(t, map[string]int{"b1": 30}, answers(t, vip, 30), "a ready backend gets connections only if it is in Internal")

	require.NoError(t, dp.Apply(t.Context(), table(RuleFor("web", corev1.ProtocolTCP, vip))))
	requireRefused(t, vip, "the last backend was removed")
}

// testOccupied lets another listener have a rule's address. A dataplane in the kernel serves the rule nevertheless.
func testOccupied(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "tcp", 1)
	taken, free := FreePort(t, h.VIP(1)), FreePort(t, h.VIP(2))
	release := func() {}
	if l, err := net.Listen("tcp", taken.String()); err == nil { // otherwise it is not an address of the machine
		release = func() { _ = l.Close() }
	}
	defer release()

	blocked := RuleFor("blocked", corev1.ProtocolTCP, taken, servers[0].Addr)
	tbl := table(blocked, RuleFor("web", corev1.ProtocolTCP, free, servers[0].Addr))
	failed, rest := proxy.RuleErrors(dp.Apply(t.Context(), tbl))
	require.NoError(t, rest, "the failure of one rule must be a *proxy.RuleError")
	require.Equal(t, map[string]int{"b1": 2}, answers(t, free, 2), "the other rules are served")
	for _, f := range failed {
		require.Equal(t, blocked.Name, f.Rule)
	}

	release()
	if len(failed) > 0 {
		require.NoError(t, dp.Apply(t.Context(), tbl), "the same table tries the rule again")
	}
	_, err := Which(taken)
	require.NoError(t, err, "a rule for which Apply has returned no error must be served")
}

func testVerifyAndClose(t *testing.T, h Harness) {
	dp, servers := h.dataplane(t), h.servers(t, "tcp", 1)
	vip := FreePort(t, h.VIP(1))
	require.NoError(t, dp.Apply(t.Context(), table(RuleFor("web", corev1.ProtocolTCP, vip, servers[0].Addr))))
	if v, ok := dp.plain.(proxy.Verifier); ok {
		require.NoError(t, v.Verify(t.Context()), "nothing has removed the rules")
	}
	conn, err := Dial(vip)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()

	inProcess := listensAt(vip)
	require.NoError(t, dp.Close())
	if inProcess { // any other may keep its rules
		requireRefused(t, vip, "Close must close the listeners")
		_, err = conn.Ask("closed")
		require.Error(t, err, "Close must end the connections")
		require.False(t, os.IsTimeout(err), "Close must end the connections: %v", err)
	}
}
