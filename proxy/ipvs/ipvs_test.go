package ipvs_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/ipvs"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// The real thing: the suite through the kernel, in a network namespace. Backends are the machine's own 127.0.0.0/8.
func TestSuite(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		if proxytest.InUserNamespace() {
			t.Skip("configuring IPVS needs root: a user namespace is not enough")
		}
		dp, err := ipvs.New(ipvs.Config{}) // loads the kernel module, if there is one
		if _, missing := os.Stat("/proc/net/ip_vs"); missing != nil {
			require.ErrorIs(t, err, ipvs.ErrUnsupported)
			t.Skipf("this kernel has no IPVS: %v", missing)
		}
		require.NoError(t, err)
		require.NoError(t, dp.Close())
		proxytest.Run(t, proxytest.Harness{
			Normalizes: true,
			New: func(t *testing.T) proxy.Dataplane {
				dp, err := ipvs.New(ipvs.Config{})
				require.NoError(t, err)
				return dp
			},
			NoSources: true,
			VIP:       func(n int) netip.Addr { return netip.AddrFrom4([4]byte{127, 79, 1, byte(n)}) },
			Backend:   func(n int) netip.Addr { return netip.AddrFrom4([4]byte{127, 79, 2, byte(n)}) },
		})
	})
}

// memory is a kernel in memory.
type memory struct {
	addrs   map[netip.Addr]bool
	servers map[string]ipvs.VirtualServer
	calls   int
	fail    func(netip.AddrPort) error
}

func newMemory() *memory {
	return &memory{addrs: map[netip.Addr]bool{}, servers: map[string]ipvs.VirtualServer{}}
}

func (m *memory) Read() (ipvs.State, error) {
	var s ipvs.State
	for a := range m.addrs {
		s.Addrs = append(s.Addrs, a)
	}
	for _, v := range m.servers {
		s.Servers = append(s.Servers, v)
	}
	return s, nil
}

func (m *memory) Bind(a netip.Addr) error   { m.calls++; m.addrs[a] = true; return nil }
func (m *memory) Unbind(a netip.Addr) error { m.calls++; delete(m.addrs, a); return nil }
func (m *memory) Close() error              { return nil }

func (m *memory) Put(v ipvs.VirtualServer) error {
	m.calls++
	if m.fail != nil {
		if err := m.fail(v.Addr); err != nil {
			return err
		}
	}
	m.servers[string(v.Protocol)+v.Addr.String()] = v
	return nil
}

func (m *memory) Remove(v ipvs.VirtualServer) error {
	m.calls++
	delete(m.servers, string(v.Protocol)+v.Addr.String())
	return nil
}

func at(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }

func TestApply(t *testing.T) {
	k := newMemory()
	foreign := ipvs.VirtualServer{Protocol: corev1.ProtocolTCP, Addr: at("192.0.2.99:80")}
	require.NoError(t, k.Put(foreign))
	dp, err := ipvs.New(ipvs.Config{Kernel: k})
	require.NoError(t, err)
	require.NoError(t, dp.Verify(t.Context()), "nothing was asked for")
	web := proxytest.RuleFor("web", corev1.ProtocolTCP, at("10.96.0.1:80"), at("10.0.0.1:80"), at("10.0.0.2:80"))
	web.Affinity = time.Minute
	require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{web}}))
	require.Equal(t, ipvs.VirtualServer{
		Protocol: corev1.ProtocolTCP, Addr: at("10.96.0.1:80"), Persistence: time.Minute,
		Backends: []ipvs.Destination{{Addr: at("10.0.0.1:80"), Weight: 1}, {Addr: at("10.0.0.2:80"), Weight: 1}},
	}, k.servers["TCP10.96.0.1:80"])
	calls := k.calls
	require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{web}}))
	require.Equal(t, calls, k.calls, "nothing changed, nothing was done")

	web.Internal = web.Internal[:1] // the other is still listed: it drains
	require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{web}}))
	require.Equal(t, 0, k.servers["TCP10.96.0.1:80"].Backends[1].Weight)
	require.NoError(t, dp.Verify(t.Context()))
	delete(k.servers, "TCP10.96.0.1:80") // somebody's mistake
	require.ErrorContains(t, dp.Verify(t.Context()), "0 addresses and 1 virtual servers are not as they were left")
	require.NoError(t, dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{web}}))
	require.Contains(t, k.servers, "TCP10.96.0.1:80")

	require.NoError(t, dp.Remove(t.Context()))
	require.Empty(t, k.addrs)
	require.Equal(t, []ipvs.VirtualServer{foreign}, slices.Collect(func(yield func(ipvs.VirtualServer) bool) {
		for _, v := range k.servers {
			if !yield(v) {
				return
			}
		}
	}), "what is not ours stays")
	require.NoError(t, dp.Close())
	require.Error(t, dp.Apply(t.Context(), proxy.Table{}))
}

func TestOutsideAddressesFromInside(t *testing.T) {
	rule := proxytest.RuleFor("web", corev1.ProtocolTCP, at("10.96.0.1:80"), at("10.0.0.1:80"), at("10.0.0.2:80"))
	rule.ExternalIPs, rule.ExternalLocal = []netip.AddrPort{at("192.0.2.1:80")}, true
	for _, c := range []struct{ external, want []netip.AddrPort }{{nil, rule.Internal}, {rule.Internal[1:], rule.Internal[1:]}} {
		rule.External = c.external
		s, errs := ipvs.Want(proxy.Table{Rules: []proxy.Rule{rule}})
		require.Empty(t, errs)
		var got []netip.AddrPort
		for _, b := range s.Servers[1].Backends {
			if b.Weight > 0 {
				got = append(got, b.Addr)
			}
		}
		require.Equal(t, c.want, got)
	}
}

// What leads from any table to any other by Update is what Apply makes of the other.
func TestUpdatesLeadWhereApplyDoes(t *testing.T) {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 1))
	random := func() proxy.Table { // two ports of each Service share its address
		var t proxy.Table
		for i := range 8 {
			if rng.IntN(3) > 0 {
				t.Rules = append(t.Rules, proxytest.RuleFor(fmt.Sprint("s", i), corev1.ProtocolTCP, at(fmt.Sprintf("10.96.0.%d:%d", i/2, 80+i%2)),
					[]netip.AddrPort{at("10.0.0.1:80"), at("10.0.0.2:80")}[:rng.IntN(3)]...))
			}
		}
		return t
	}
	k := newMemory()
	dp, err := ipvs.New(ipvs.Config{Kernel: k})
	require.NoError(t, err)
	last := random()
	require.Error(t, dp.Update(t.Context(), proxy.Changes{Removed: last.Rules}), "it has none of them")
	require.NoError(t, dp.Apply(t.Context(), last))
	for range 300 {
		next := random()
		require.NoError(t, dp.Update(t.Context(), proxy.Diff(last, next)))
		whole := newMemory()
		other, err := ipvs.New(ipvs.Config{Kernel: whole})
		require.NoError(t, err)
		require.NoError(t, other.Apply(t.Context(), next))
		require.Equal(t, whole.addrs, k.addrs, "from\n%sto\n%s", last, next)
		require.Equal(t, whole.servers, k.servers, "from\n%sto\n%s", last, next)
		require.NoError(t, dp.Verify(t.Context()))
		last = next
	}
	require.NoError(t, dp.Apply(t.Context(), proxy.Table{}))
	twice := proxy.Changes{Added: []proxy.Rule{proxytest.RuleFor("twice", corev1.ProtocolTCP, at("10.96.0.9:80"))}}
	require.NoError(t, dp.Update(t.Context(), twice))
	twice.Added[0].Name.Name = "other"
	require.ErrorContains(t, dp.Update(t.Context(), twice), "belongs to another service port already")
}

func TestErrorsNameTheRule(t *testing.T) {
	k := newMemory()
	k.fail = func(a netip.AddrPort) error {
		if a == at("10.96.0.1:80") {
			return errors.New("no memory")
		}
		return nil
	}
	dp, err := ipvs.New(ipvs.Config{Kernel: k})
	require.NoError(t, err)
	a, b := proxytest.RuleFor("a", corev1.ProtocolTCP, at("10.96.0.1:80")), proxytest.RuleFor("b", corev1.ProtocolUDP, at("10.96.0.2:53"))
	b.NodePort = 30053
	c := proxytest.RuleFor("c", corev1.ProtocolTCP, at("10.96.0.3:80"))
	c.ExternalIPs, c.Guarded = []netip.AddrPort{at("192.0.2.1:80"), at("192.0.2.2:80")}, []netip.AddrPort{at("192.0.2.2:80")}
	rules, rest := proxy.RuleErrors(dp.Apply(t.Context(), proxy.Table{Rules: []proxy.Rule{a, b, c}}))
	require.NoError(t, rest)
	require.Len(t, rules, 3)
	require.ErrorContains(t, rules[2], "192.0.2.2:80 is not served")
	require.Contains(t, k.servers, "TCP192.0.2.1:80")
	require.NotContains(t, k.servers, "TCP192.0.2.2:80", "rather nobody than everybody")
	require.ErrorContains(t, rules[0], "default/a:main: add virtual server TCP 10.96.0.1:80: no memory")
	require.ErrorContains(t, rules[1], "node port 30053 is not offered")
	require.Contains(t, k.servers, "UDP10.96.0.2:53")
	_, err = ipvs.New(ipvs.Config{Interface: "a-name-that-is-too-long", Kernel: k})
	require.ErrorContains(t, err, "15 characters")
}

func TestPlanLeadsFromAnyStateToAnyOther(t *testing.T) {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 2))
	random := func() proxy.Table {
		var tbl proxy.Table
		for i := range 4 {
			if rng.IntN(3) == 0 {
				continue
			}
			var backends []netip.AddrPort
			for b := range rng.IntN(3) {
				backends = append(backends, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(b)}), uint16(80+rng.IntN(2))))
			}
			tbl.Rules = append(tbl.Rules, proxytest.RuleFor(fmt.Sprint("s", i), corev1.ProtocolTCP, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 96, 0, byte(i / 2)}), uint16(80+i)), backends...))
		}
		return tbl
	}
	k := newMemory()
	dp, err := ipvs.New(ipvs.Config{Kernel: k})
	require.NoError(t, err)
	for range 500 {
		tbl := random()
		require.NoError(t, dp.Apply(t.Context(), tbl))
		want, errs := ipvs.Want(tbl)
		require.Empty(t, errs)
		have, err := k.Read()
		require.NoError(t, err)
		require.ElementsMatch(t, want.Addrs, have.Addrs)
		require.ElementsMatch(t, want.Servers, have.Servers)
	}
}

func ExamplePlan() {
	tbl := proxy.Table{Rules: []proxy.Rule{proxytest.RuleFor("web", corev1.ProtocolTCP, at("10.96.0.1:80"), at("10.0.0.1:80"))}}
	want, _ := ipvs.Want(tbl)
	steps := ipvs.Plan(ipvs.State{}, want)
	fmt.Println(steps.Bind, steps.Add[0].Addr, steps.Add[0].Backends, ipvs.Plan(want, want).Empty())
	// Output: [10.96.0.1] 10.96.0.1:80 [{10.0.0.1:80 1}] true
}

func ExampleNew() {
	dp, err := ipvs.New(ipvs.Config{Kernel: newMemory()}) // leave Kernel out to use the machine's
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(dp.Apply(context.Background(), proxy.Table{}), dp.Close())
	// Output: <nil> <nil>
}
