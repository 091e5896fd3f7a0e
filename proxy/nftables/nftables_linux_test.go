package nftables_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/knftables"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/nftables"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func loopback(block byte) func(int) netip.Addr {
	return func(n int) netip.Addr { return netip.AddrFrom4([4]byte{127, 77, block, byte(n)}) }
}

// onKernel runs test in a network namespace. It skips only if nft itself does not work there, so that a broken New fails the test.
func onKernel(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	proxytest.InNamespace(t, func(t *testing.T) {
		testenv.NeedNftables(t)
		test(t)
	})
}

// The real thing: the suite through the kernel, in a network namespace.
func TestSuite(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		many := 100
		if proxytest.InUserNamespace() {
			many = 10
		}
		proxytest.Run(t, proxytest.Harness{
			Normalizes: true,
			Many:       many,
			New: func(t *testing.T) proxy.Dataplane {
				dp, err := nftables.New(nftables.Config{})
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, dp.Remove(context.Background())) })
				return dp
			},
			VIP:     loopback(1),
			Backend: loopback(2),
			Node:    netip.AddrFrom4([4]byte{127, 0, 0, 1}),
		})
	})
}

// The kernel takes all that render writes: both families, affinity, masquerading; and the steps from any to any.
func TestTheKernelTakesIt(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		dp, err := nftables.New(nftables.Config{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("fd00::/8")}})
		require.NoError(t, err)
		less := sample()
		less.Rules[3].Internal, less.Rules[2].Affinity = less.Rules[3].Internal[1:], time.Hour
		for _, tbl := range []proxy.Table{sample(), less, {}, sample(), {Rules: sample().Rules[1:3]}} {
			require.NoError(t, dp.Apply(t.Context(), tbl))
		}
		require.NoError(t, dp.Remove(t.Context()))
		require.NoError(t, dp.Apply(t.Context(), sample()))
		require.NoError(t, dp.Close())
	})
}

// Who is on this node reaches a Service through its outside addresses, though traffic from outside may go to nobody here.
func TestOutsideAddressesFromInside(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		dp, err := nftables.New(nftables.Config{})
		require.NoError(t, err)
		defer func() { require.NoError(t, dp.Remove(context.Background())) }()
		there, here := proxytest.NewServer(t, "tcp", "there", loopback(2)(1)), proxytest.NewServer(t, "tcp", "here", loopback(2)(2))
		rule := proxytest.RuleFor("web", corev1.ProtocolTCP, proxytest.FreePort(t, loopback(1)(1)), there.Addr)
		rule.ExternalIPs, rule.NodePort, rule.ExternalLocal = []netip.AddrPort{proxytest.FreePort(t, loopback(1)(2))}, 30080, true
		for _, external := range [][]netip.AddrPort{nil, {here.Addr}} {
			rule.External = external
			require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{rule}}))
			for _, to := range []netip.AddrPort{rule.ExternalIPs[0], netip.MustParseAddrPort("127.0.0.1:30080")} {
				name, err := proxytest.Which(to)
				require.NoError(t, err)
				require.Equal(t, "there", name)
			}
		}
	})
}

func TestRouted(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		proxytest.RunRouted(t, func(t *testing.T, pods netip.Prefix) proxy.Dataplane {
			dp, err := nftables.New(nftables.Config{PodCIDRs: []netip.Prefix{pods}})
			require.NoError(t, err)
			return dp
		})
	})
}

func TestRoutedByInterface(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		proxytest.RunRouted(t, func(t *testing.T, pods netip.Prefix) proxy.Dataplane {
			routes, err := netlink.RouteGet(pods.Addr().Next().Next().AsSlice())
			require.NoError(t, err)
			link, err := net.InterfaceByIndex(routes[0].LinkIndex)
			require.NoError(t, err)
			dp, err := nftables.New(nftables.Config{PodInterface: link.Name})
			require.NoError(t, err)
			return dp
		})
		timeout, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait")
		require.NoError(t, err)
		require.Equal(t, "3600\n", string(timeout))
	})
}

func fake(t testing.TB) (*nftables.Dataplane, *knftables.Fake) {
	t.Helper()
	nft := knftables.NewFake(knftables.InetFamily, "keelson")
	dp, err := nftables.New(nftables.Config{NFT: nft, PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("fd00::/8")}})
	require.NoError(t, err)
	return dp, nft
}

func sample() proxy.Table {
	at := netip.MustParseAddrPort
	web := proxytest.RuleFor("web", corev1.ProtocolTCP, at("10.96.0.1:80"), at("10.0.0.1:8080"), at("10.0.0.2:8080"))
	web.ExternalIPs, web.NodePort, web.External = []netip.AddrPort{at("192.0.2.1:80")}, 30080, web.Internal[:1]
	web.Guarded, web.Sources = web.ExternalIPs, []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("192.0.2.128/25")}
	sticky := proxytest.RuleFor("sticky", corev1.ProtocolUDP, at("10.96.0.2:53"), at("10.0.0.3:53"))
	sticky.Affinity = 3 * time.Hour
	six := proxytest.RuleFor("six", corev1.ProtocolTCP, at("[fd00::1]:80"), at("[fd00::a]:80"))
	six.ExternalIPs, six.External = []netip.AddrPort{at("[fd00::9]:80")}, six.Internal
	six.Guarded = six.ExternalIPs // for nobody
	none := proxytest.RuleFor("none", corev1.ProtocolTCP, at("10.96.0.9:80"))
	return proxy.Table{Rules: []proxy.Rule{none, six, sticky, web}}
}

func TestRuleset(t *testing.T) {
	dp, nft := fake(t)
	require.NoError(t, dp.Apply(t.Context(), sample()))
	golden := filepath.Join("testdata", "ruleset.nft")
	if os.Getenv("UPDATE_TESTDATA") != "" {
		require.NoError(t, os.WriteFile(golden, []byte(nft.Dump()), 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), nft.Dump(), "set UPDATE_TESTDATA=1 to write what is")
}

func TestOnlyTheDifferenceIsWritten(t *testing.T) {
	dp, nft := fake(t)
	tbl := sample()
	require.NoError(t, dp.Apply(t.Context(), tbl))
	first := nft.LastTransaction
	require.NoError(t, dp.Apply(t.Context(), tbl))
	require.Same(t, first, nft.LastTransaction, "nothing changed, nothing was run")

	smaller := proxy.Table{Rules: append([]proxy.Rule(nil), tbl.Rules...)}
	smaller.Rules[3].Internal = smaller.Rules[3].Internal[:1]
	require.NoError(t, dp.Apply(t.Context(), smaller))
	for _, line := range strings.Split(strings.TrimSpace(nft.LastTransaction.String()), "\n") {
		require.NotContains(t, line, "10.96.0.2", "another Service's")
		require.NotContains(t, line, "add table")
	}
	incremental := nft.Dump()
	whole, other := fake(t)
	require.NoError(t, whole.Apply(t.Context(), smaller))
	require.Equal(t, other.Dump(), incremental, "steps lead where one step leads")

	require.NoError(t, dp.Apply(t.Context(), proxy.Table{}))
	whole, other = fake(t)
	require.NoError(t, whole.Apply(t.Context(), proxy.Table{}))
	require.Equal(t, other.Dump(), nft.Dump(), "and nothing is left behind")
	require.NoError(t, dp.Remove(t.Context()))
	require.Nil(t, nft.Table)
	require.NoError(t, dp.Remove(t.Context()))
}

// lines is what a fake holds; elements have no order.
func lines(nft *knftables.Fake) []string { return slices.Sorted(strings.Lines(nft.Dump())) }

// What leads from any table to any other by Update is what Apply makes of the other.
func TestUpdatesLeadWhereApplyDoes(t *testing.T) {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 1))
	at := func(ip string, port int) netip.AddrPort {
		return netip.AddrPortFrom(netip.MustParseAddr(ip), uint16(port))
	}
	// Two ports of each Service share its cluster IP.
	random := func() proxy.Table {
		var t proxy.Table
		for i := range 12 {
			if rng.IntN(3) == 0 {
				continue
			}
			var backends []netip.AddrPort
			for b := range rng.IntN(3) {
				backends = append(backends, at(fmt.Sprintf("%s.0.0.%d", []string{"10", "127"}[rng.IntN(2)], b+1), 8080))
			}
			r := proxytest.RuleFor(fmt.Sprintf("s%02d", i), corev1.ProtocolTCP, at(fmt.Sprintf("10.96.0.%d", i/2+1), 80+i%2), backends...)
			r.Affinity = time.Duration(rng.IntN(2)) * time.Hour
			if rng.IntN(2) == 0 {
				r.NodePort, r.External, r.ExternalLocal = uint16(30000+i), r.Internal, rng.IntN(2) == 0
			}
			t.Rules = append(t.Rules, r)
		}
		return t
	}
	dp, nft := fake(t)
	last := random()
	require.Error(t, dp.Update(t.Context(), proxy.Diff(proxy.Table{}, last)), "there is no table yet")
	require.NoError(t, dp.Apply(t.Context(), last))
	for range 200 {
		next := random()
		require.NoError(t, dp.Update(t.Context(), proxy.Diff(last, next)))
		whole, other := fake(t)
		require.NoError(t, whole.Apply(t.Context(), next))
		require.Equal(t, lines(other), lines(nft), "from\n%sto\n%s", last, next)
		last = next
	}
	require.NoError(t, dp.Apply(t.Context(), last))

	twice := proxytest.RuleFor("twice", corev1.ProtocolTCP, at("10.96.0.99", 80))
	more := proxy.Changes{Added: []proxy.Rule{twice}}
	require.NoError(t, dp.Update(t.Context(), more))
	more.Added[0].Name.Name = "other"
	require.ErrorContains(t, dp.Update(t.Context(), more), "10.96.0.99 . tcp . 80 belongs to another service port already")
}

// Who tries a port that a cluster IP does not have hears so at once, wherever the machine's other packets go.
func TestUnknownPort(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		dp, err := nftables.New(nftables.Config{})
		require.NoError(t, err)
		gateway := proxytest.NewNeighbour(t, netip.MustParsePrefix("192.0.2.1/24"), netip.MustParsePrefix("192.0.2.9/24"))
		out, err := exec.CommandContext(t.Context(), "ip", "route", "add", "default", "via", gateway.Addr.String()).CombinedOutput()
		require.NoError(t, err, string(out))
		rule := proxytest.RuleFor("web", corev1.ProtocolTCP, netip.MustParseAddrPort("10.96.0.1:80"), netip.MustParseAddrPort("10.0.0.1:80"))
		require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{rule}}))
		dial := func() {
			_, err := net.DialTimeout("tcp", "10.96.0.1:81", 300*time.Millisecond)
			require.Error(t, err)
			require.False(t, os.IsTimeout(err), "%v", err)
		}
		dial()
		gateway.Do(t, dial)
	})
}

// A Service with names as long as they may be is served, and does not keep others from it.
func TestLongNames(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		dp, err := nftables.New(nftables.Config{})
		require.NoError(t, err)
		server := proxytest.NewServer(t, "tcp", "b", loopback(2)(1))
		rule := proxytest.RuleFor(strings.Repeat("n", 63), corev1.ProtocolTCP, proxytest.FreePort(t, loopback(1)(1)), server.Addr)
		rule.Name.Namespace, rule.Name.Port = strings.Repeat("s", 63), strings.Repeat("p", 63)
		require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{rule}}))
		name, err := proxytest.Which(rule.ClusterIPs[0])
		require.NoError(t, err)
		require.Equal(t, "b", name)
	})
}

func TestAFlushIsNoticed(t *testing.T) {
	onKernel(t, func(t *testing.T) {
		dp, err := nftables.New(nftables.Config{})
		require.NoError(t, err)
		require.NoError(t, dp.Verify(t.Context()), "nothing was put there yet")
		server := proxytest.NewServer(t, "tcp", "b", loopback(2)(1))
		rule := proxytest.RuleFor("web", corev1.ProtocolTCP, proxytest.FreePort(t, loopback(1)(1)), server.Addr)
		for _, flush := range [][]string{{"flush", "ruleset"}, {"flush", "table", "inet", "keelson"}, {"delete", "table", "inet", "keelson"}} {
			require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{rule}}))
			require.NoError(t, dp.Verify(t.Context()))
			_, err := proxytest.Which(rule.ClusterIPs[0])
			require.NoError(t, err)
			out, err := exec.CommandContext(t.Context(), "nft", flush...).CombinedOutput()
			require.NoError(t, err, string(out))
			require.ErrorContains(t, dp.Verify(t.Context()), "not as it was left", "after nft %s", flush)
		}
	})
}

func TestForeignChangesAreRepaired(t *testing.T) {
	dp, nft := fake(t)
	require.NoError(t, dp.Apply(t.Context(), sample()))
	want := nft.Dump()
	tx := nft.NewTransaction()
	tx.Delete(&knftables.Table{})
	require.NoError(t, nft.Run(t.Context(), tx))
	tbl := sample()
	tbl.Rules[3].Internal = tbl.Rules[3].Internal[:1]
	require.NoError(t, dp.Apply(t.Context(), tbl))
	require.NoError(t, dp.Apply(t.Context(), sample()))
	require.Equal(t, want, nft.Dump())
}

// broken refuses every transaction.
type broken struct{ knftables.Interface }

func (broken) Run(context.Context, *knftables.Transaction) error { return errors.New("no such device") }

func TestErrors(t *testing.T) {
	dp, err := nftables.New(nftables.Config{NFT: broken{knftables.NewFake(knftables.InetFamily, "keelson")}})
	require.NoError(t, err)
	rules, rest := proxy.RuleErrors(dp.Apply(t.Context(), sample()))
	require.ErrorContains(t, rest, "no such device")
	require.Empty(t, rules)

	dp, _ = fake(t)
	tbl := sample()
	tbl.Rules[0].Protocol = "ICMP"
	rules, rest = proxy.RuleErrors(dp.Apply(t.Context(), tbl))
	require.NoError(t, rest)
	require.Len(t, rules, 1)
	require.ErrorContains(t, rules[0], `protocol "ICMP"`)

	_, err = nftables.New(nftables.Config{PodCIDRs: []netip.Prefix{{}}})
	require.ErrorContains(t, err, "PodCIDRs")
}

func Example() {
	nft := knftables.NewFake(knftables.InetFamily, "keelson") // leave it out to use the kernel's
	dp, err := nftables.New(nftables.Config{NFT: nft})
	if err != nil {
		fmt.Println(err)
		return
	}
	at := netip.MustParseAddrPort
	err = dp.Apply(context.Background(), proxy.Table{Rules: []proxy.Rule{
		proxytest.RuleFor("web", corev1.ProtocolTCP, at("10.96.0.1:80"), at("10.0.0.1:8080")),
	}})
	elements, _ := nft.ListElements(context.Background(), "map", "services4")
	fmt.Println(elements[0].Key, err)
	// Output: [10.96.0.1 tcp 80] <nil>
}
