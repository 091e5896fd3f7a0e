package proxy_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/internal/machine"
)

func addrPorts(texts ...string) (list []netip.AddrPort) {
	for _, text := range texts {
		list = append(list, netip.MustParseAddrPort(text))
	}
	return list
}

func handMade(name string, backends ...string) proxy.Rule {
	return proxy.Rule{Name: proxy.ServicePortName{Name: name}, ClusterIPs: addrPorts("192.0.2.1:80"), Internal: addrPorts(backends...)}
}

func TestTableInAnyOrder(t *testing.T) {
	shuffled := func() proxy.Table {
		a, six := handMade("a", "10.0.0.2:1", "[::ffff:10.0.0.1]:1", "10.0.0.2:1"), handMade("b")
		six.IPv6 = true
		a.Backends = []proxy.Backend{{Addr: a.Internal[0], Local: true}}
		return proxy.Table{Rules: []proxy.Rule{handMade("c"), six, handMade("b"), a}}
	}
	table := shuffled()
	normal, err := table.Normalize()
	require.NoError(t, err)
	want := addrPorts("10.0.0.1:1", "10.0.0.2:1")
	require.Equal(t, want, normal.Rules[0].Internal)
	require.Equal(t, []proxy.Backend{
		{Addr: want[0], Ready: true, Serving: true},
		{Addr: want[1], Serving: true, Local: true},
	}, normal.Rules[0].Backends)
	require.Empty(t, proxy.Diff(table, normal))
	require.True(t, normal.Equal(table))
	for _, r := range table.Rules {
		found, ok := table.Find(r.Name)
		require.True(t, ok)
		require.Equal(t, proxy.Key{Name: r.Name}, found.Key())
	}
	require.Equal(t, shuffled(), table, "the caller's table is unchanged")
}

func TestInvalidRulesAreLeftOut(t *testing.T) {
	for _, test := range []struct {
		want       string
		kernelOnly bool
		spoil      func(r *proxy.Rule)
	}{
		{`protocol "tcp"`, false, func(r *proxy.Rule) { r.Protocol = "tcp" }},
		{"same name", false, func(r *proxy.Rule) { r.Name.Name = "good" }},
		{"has no address", false, func(r *proxy.Rule) { r.ClusterIPs = nil }},
		{"leads to Internal", false, func(r *proxy.Rule) { r.ClusterIPs, r.NodePort = nil, 30000 }},
		{"leads to External", false, func(r *proxy.Rule) { r.Internal, r.External = nil, r.Internal }},
		{"Affinity is -1ns", false, func(r *proxy.Rule) { r.Affinity = -1 }},
		{"Sources is invalid", false, func(r *proxy.Rule) { r.Sources = []netip.Prefix{{}} }},
		{"restrict no address", false, func(r *proxy.Rule) { r.Sources = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")} }},
		{"is in Guarded", false, func(r *proxy.Rule) { r.Guarded = r.ClusterIPs }},
		{"IPv6 is false", true, func(r *proxy.Rule) { r.Internal = addrPorts("[::1]:80") }},
		{"wildcard", true, func(r *proxy.Rule) { r.ClusterIPs = addrPorts("0.0.0.0:80") }},
		{"without a zone", true, func(r *proxy.Rule) { r.IPv6, r.ClusterIPs = true, addrPorts("[fe80::1%lo]:80") }},
		{"ambiguous", true, func(r *proxy.Rule) { r.Name.Name = "a:b" }},
	} {
		table := proxy.Table{Rules: []proxy.Rule{handMade("good"), handMade("bad", "10.0.0.1:80")}}
		test.spoil(&table.Rules[1])
		_, err := table.Normalize()
		require.Equal(t, test.kernelOnly, err == nil, test.want)
		valid, err := machine.Normalize(table)
		require.ErrorContains(t, err, test.want)
		require.True(t, valid.Equal(proxy.Table{Rules: table.Rules[:1]}), test.want)
	}
}

func TestPendingLoadBalancerWithSourcesIsValid(t *testing.T) {
	svc := &corev1.Service{Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeLoadBalancer, ClusterIP: "192.0.2.1", Ports: []corev1.ServicePort{{Port: 80}},
		LoadBalancerSourceRanges: []string{"10.0.0.0/8"},
	}}
	table, err := proxy.BuildTable([]*corev1.Service{svc}, nil, proxy.Node{}).Normalize()
	require.NoError(t, err)
	require.Len(t, table.Rules, 1)
}

// A dataplane of your own programs the valid rules of a table, and returns the error about the others.
func ExampleTable_Normalize() {
	vip := netip.MustParseAddrPort("192.0.2.1:80")
	a, b := netip.MustParseAddrPort("10.0.0.1:8080"), netip.MustParseAddrPort("10.0.0.2:8080")
	table, err := proxy.Table{Rules: []proxy.Rule{
		{Name: proxy.ServicePortName{Name: "web"}, ClusterIPs: []netip.AddrPort{vip}, Internal: []netip.AddrPort{b, a, b}},
		{Name: proxy.ServicePortName{Name: "no-address"}, Internal: []netip.AddrPort{a}},
	}}.Normalize()
	for _, rule := range table.Rules {
		fmt.Println(rule.Name.Name, rule.Protocol, rule.Internal)
	}
	fmt.Println("has mistakes:", err != nil)
	// Output:
	// web TCP [10.0.0.1:8080 10.0.0.2:8080]
	// has mistakes: true
}
