package dns_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/proxy/dns"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func filled() *proxytest.Cluster {
	c := proxytest.NewCluster()
	services, endpointSlices := cluster()
	for _, s := range services {
		proxytest.Set(c, kind.Service, s)
	}
	for _, s := range endpointSlices {
		proxytest.Set(c, kind.EndpointSlice, s)
	}
	return c
}

// start runs a server until the test ends.
func start(t testing.TB, c *proxytest.Cluster, cfg dns.Config) (*dns.Server, string) {
	t.Helper()
	s, err := dns.New(c, cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
	})
	addr, err := s.Addr(t.Context())
	require.NoError(t, err)
	<-s.Synced()
	return s, addr.String()
}

func query(name string, qtype uint16) *mdns.Msg {
	return new(mdns.Msg).SetQuestion(name, qtype)
}

func TestServerAnswersOverBothTransports(t *testing.T) {
	_, addr := start(t, filled(), dns.Config{})
	for _, network := range []string{"udp", "tcp"} {
		c := mdns.Client{Net: network}
		q := query("web.default.svc.cluster.local.", mdns.TypeA)
		resp, _, err := c.Exchange(q, addr)
		require.NoError(t, err)
		require.Equal(t, q.Id, resp.Id)
		require.True(t, resp.Authoritative)
		require.False(t, resp.RecursionAvailable)
		require.Equal(t, "10.96.0.10", resp.Answer[0].(*mdns.A).A.String())
		resp, _, err = c.Exchange(query("example.com.", mdns.TypeA), addr)
		require.NoError(t, err)
		require.Equal(t, mdns.RcodeRefused, resp.Rcode)
	}
}

// Go's own resolver is a real client.
func TestGoResolver(t *testing.T) {
	_, addr := start(t, filled(), dns.Config{})
	r := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}}
	ips, err := r.LookupHost(t.Context(), "db.default.svc.cluster.local.")
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"10.0.0.2", "10.0.0.3", "fd00::3"}, ips)
	_, srvs, err := r.LookupSRV(t.Context(), "http", "tcp", "web.default.svc.cluster.local.")
	require.NoError(t, err)
	require.Equal(t, uint16(80), srvs[0].Port)
	names, err := r.LookupAddr(t.Context(), "10.96.0.10")
	require.NoError(t, err)
	require.Equal(t, []string{"web.default.svc.cluster.local."}, names)
	_, err = r.LookupHost(t.Context(), "gone.default.svc.cluster.local.")
	var dnsErr *net.DNSError
	require.ErrorAs(t, err, &dnsErr)
	require.True(t, dnsErr.IsNotFound)
}

func TestChangesAreAnswered(t *testing.T) {
	c := filled()
	s, addr := start(t, c, dns.Config{})
	proxytest.Set(c, kind.Service, proxytest.Service("late", "10.96.0.99", nil))
	exists := func(want bool) func(*dns.Records) bool {
		return func(r *dns.Records) bool {
			msg, _ := r.Answer(mdns.Question{Name: "late.default.svc.cluster.local.", Qtype: mdns.TypeA, Qclass: mdns.ClassINET})
			return (msg.Rcode == mdns.RcodeSuccess) == want
		}
	}
	require.NoError(t, s.WaitFor(t.Context(), exists(true)))
	resp, err := mdns.Exchange(query("late.default.svc.cluster.local.", mdns.TypeA), addr)
	require.NoError(t, err)
	require.Len(t, resp.Answer, 1)
	proxytest.Remove(c, kind.Service, "default", "late")
	require.NoError(t, s.WaitFor(t.Context(), exists(false)))
}

// What changes made of the records is what all objects make of them at once.
func TestChangesAddUp(t *testing.T) {
	c := proxytest.NewCluster()
	s, _ := start(t, c, dns.Config{MinBuildPeriod: time.Nanosecond})
	rng := rand.New(rand.NewPCG(rand.Uint64(), 1))
	services, eps := map[string]*corev1.Service{}, map[string]*discoveryv1.EndpointSlice{}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for round := range 300 {
		namespace, name := fmt.Sprint("n", rng.IntN(2)), fmt.Sprint("s", rng.IntN(3))
		key := namespace + "/" + name
		switch rng.IntN(4) {
		case 0:
			delete(services, key)
			proxytest.Remove(c, kind.Service, namespace, name)
		case 1:
			eps[key] = proxytest.Slice(name, "a", []string{"sql:5432"}, []string{"10.0.0.1 host=a", "10.0.0.2", "10.0.0.3 notready"}[:rng.IntN(4)])
			eps[key].Namespace = namespace
			proxytest.Set(c, kind.EndpointSlice, eps[key])
		default:
			services[key] = proxytest.Service(name, []string{"", "None", "10.96.0.1", "10.96.0.2"}[rng.IntN(4)], []string{"sql:5432"})
			services[key].Namespace = namespace
			proxytest.Set(c, kind.Service, services[key])
		}
		if rng.IntN(3) > 0 {
			continue
		}
		want := dns.Build(dns.Zone{}, slices.Collect(maps.Values(services)), slices.Collect(maps.Values(eps)))
		require.NoError(t, s.WaitFor(ctx, func(r *dns.Records) bool { return r.String() == want.String() && r.Size() == want.Size() }), "round %d: want\n%s, have\n%s", round, want, s.Records())
	}
}

// From a changed Service to the records, with so many beside.
func BenchmarkChange(b *testing.B) {
	for _, n := range []int{1000, 10000} {
		b.Run(fmt.Sprintf("services=%d", n), func(b *testing.B) {
			c := proxytest.NewCluster()
			for i := range n {
				proxytest.Set(c, kind.Service, proxytest.Service(fmt.Sprintf("s%05d", i), fmt.Sprintf("10.96.%d.%d", i/250, i%250+1), []string{"http:80"}))
			}
			s, _ := start(b, c, dns.Config{MinBuildPeriod: time.Nanosecond})
			for b.Loop() {
				before := s.Records()
				proxytest.Set(c, kind.Service, proxytest.Service("s00500", "10.96.2.1", []string{"http:80"}))
				require.NoError(b, s.WaitFor(b.Context(), func(r *dns.Records) bool { return r != before }))
			}
		})
	}
}

func TestTruncation(t *testing.T) {
	c := proxytest.NewCluster()
	proxytest.Set(c, kind.Service, proxytest.Service("big", "None", []string{"p:1"}))
	var endpoints []string
	for i := range 200 {
		endpoints = append(endpoints, fmt.Sprintf("10.1.0.%d", i))
	}
	proxytest.Set(c, kind.EndpointSlice, proxytest.Slice("big", "a", []string{"p:1"}, endpoints))
	s, addr := start(t, c, dns.Config{})
	q := query("big.default.svc.cluster.local.", mdns.TypeA)
	for _, size := range []uint16{0, 600, 4096} {
		m := q.Copy()
		limit := 512
		if size > 0 {
			m.SetEdns0(size, false)
			limit = min(int(size), 1232)
		}
		resp := s.Respond(t.Context(), m, true)
		require.True(t, resp.Truncated)
		packed, err := resp.Pack()
		require.NoError(t, err)
		require.LessOrEqual(t, len(packed), limit)
		require.Equal(t, size > 0, resp.IsEdns0() != nil)
	}
	client := mdns.Client{Net: "tcp"}
	resp, _, err := client.Exchange(q, addr)
	require.NoError(t, err)
	require.False(t, resp.Truncated)
	require.Len(t, resp.Answer, 200)
}

func TestForwarding(t *testing.T) {
	up := proxytest.NewCluster()
	proxytest.Set(up, kind.Service, proxytest.Service("far", "192.0.2.7", nil))
	_, upstream := start(t, up, dns.Config{Domain: "up.example"})
	dead, err := net.Dial("udp", upstream) // a connected socket keeps its port, and refuses datagrams from others
	require.NoError(t, err)
	defer func() { require.NoError(t, dead.Close()) }()
	deadAddr := dead.LocalAddr().String()

	_, addr := start(t, filled(), dns.Config{Upstreams: []string{deadAddr, upstream}})
	resp, err := mdns.Exchange(query("far.default.svc.up.example.", mdns.TypeA), addr)
	require.NoError(t, err)
	require.Equal(t, "192.0.2.7", resp.Answer[0].(*mdns.A).A.String())
	resp, err = mdns.Exchange(query("web.default.svc.cluster.local.", mdns.TypeA), addr)
	require.NoError(t, err)
	require.True(t, resp.RecursionAvailable)

	_, addr = start(t, filled(), dns.Config{Upstreams: []string{deadAddr}})
	resp, err = mdns.Exchange(query("example.com.", mdns.TypeA), addr)
	require.NoError(t, err)
	require.Equal(t, mdns.RcodeServerFailure, resp.Rcode)
}

func TestExternalNamesAreResolved(t *testing.T) {
	up, c := proxytest.NewCluster(), filled()
	proxytest.Set(up, kind.Service, proxytest.Service("far", "192.0.2.7", nil))
	_, upstream := start(t, up, dns.Config{Domain: "up.example"})
	for name, target := range map[string]string{
		"outside": "far.default.svc.up.example", "missing": "none.default.svc.up.example",
		"chain": "outside.default.svc.cluster.local", "loop": "loop.default.svc.cluster.local",
	} {
		s := proxytest.Service(name, "", nil)
		s.Spec = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: target}
		proxytest.Set(c, kind.Service, s)
	}
	_, addr := start(t, c, dns.Config{Upstreams: []string{upstream}})
	ask := func(name string) *mdns.Msg {
		resp, err := mdns.Exchange(query(name+".default.svc.cluster.local.", mdns.TypeA), addr)
		require.NoError(t, err)
		return resp
	}
	for name, aliases := range map[string]int{"outside": 1, "chain": 2} {
		answer := ask(name).Answer
		require.Len(t, answer, aliases+1)
		require.Equal(t, "192.0.2.7", answer[aliases].(*mdns.A).A.String())
	}
	require.Equal(t, mdns.RcodeNameError, ask("missing").Rcode)
	require.IsType(t, &mdns.CNAME{}, ask("loop").Answer[0])
}

func TestOddMessages(t *testing.T) {
	s, _ := start(t, filled(), dns.Config{})
	for name, c := range map[string]struct {
		change func(*mdns.Msg)
		rcode  int
	}{
		"update":       {func(m *mdns.Msg) { m.Opcode = mdns.OpcodeUpdate }, mdns.RcodeNotImplemented},
		"no question":  {func(m *mdns.Msg) { m.Question = nil }, mdns.RcodeFormatError},
		"two":          {func(m *mdns.Msg) { m.Question = append(m.Question, m.Question[0]) }, mdns.RcodeFormatError},
		"chaos":        {func(m *mdns.Msg) { m.Question[0].Qclass = mdns.ClassCHAOS }, mdns.RcodeRefused},
		"transfer":     {func(m *mdns.Msg) { m.Question[0].Qtype = mdns.TypeAXFR }, mdns.RcodeRefused},
		"edns version": {func(m *mdns.Msg) { m.SetEdns0(1232, false); m.IsEdns0().SetVersion(1) }, mdns.RcodeBadVers},
	} {
		q := query("web.default.svc.cluster.local.", mdns.TypeA)
		c.change(q)
		resp := s.Respond(t.Context(), q, true)
		require.Equal(t, c.rcode, resp.Rcode, name)
	}
	q := query("web.default.svc.cluster.local.", mdns.TypeA)
	q.Response = true
	require.Nil(t, s.Respond(t.Context(), q, true))
}

func TestBeforeTheFirstSnapshot(t *testing.T) {
	s, err := dns.New(filled(), dns.Config{})
	require.NoError(t, err)
	resp := s.Respond(t.Context(), query("web.default.svc.cluster.local.", mdns.TypeA), true)
	require.Equal(t, mdns.RcodeServerFailure, resp.Rcode, "not NXDOMAIN, which would be remembered")
}

func TestConfigIsChecked(t *testing.T) {
	for want, cfg := range map[string]dns.Config{
		"dns.Config.Addr":      {Addr: "localhost"},
		"dns.Config.Upstreams": {Upstreams: []string{"192.0.2.1"}},
		"dns.Config.Domain":    {Domain: "a..b"},
		"UpstreamTimeout":      {UpstreamTimeout: -1},
	} {
		_, err := dns.New(filled(), cfg)
		require.ErrorContains(t, err, want)
	}
	_, err := dns.New(nil, dns.Config{})
	require.Error(t, err)
}

func TestTakenAddress(t *testing.T) {
	first, addr := start(t, filled(), dns.Config{})
	s, err := dns.New(filled(), dns.Config{Addr: addr})
	require.NoError(t, err)
	require.ErrorContains(t, s.Run(t.Context()), addr)
	require.ErrorContains(t, s.Run(t.Context()), addr, "it tries again")
	require.ErrorIs(t, first.Run(t.Context()), dns.ErrAlreadyRun)
}

func FuzzRespond(f *testing.F) {
	s, _ := start(f, filled(), dns.Config{})
	for _, q := range []*mdns.Msg{query("web.default.svc.cluster.local.", mdns.TypeA), query("10.0.96.10.in-addr.arpa.", mdns.TypePTR), query("1-2-3-4.a.pod.cluster.local.", mdns.TypeANY)} {
		q.SetEdns0(1232, true)
		packed, err := q.Pack()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(packed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		q := new(mdns.Msg)
		if q.Unpack(data) != nil {
			return
		}
		resp := s.Respond(t.Context(), q, true)
		if resp == nil {
			return
		}
		packed, err := resp.Pack()
		require.NoError(t, err)
		require.LessOrEqual(t, len(packed), 1232)
		require.Equal(t, q.Id, resp.Id)
		require.True(t, resp.Response)
	})
}

func ExampleServer() {
	c := proxytest.NewCluster()
	proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.10", []string{"http:80"}))
	s, err := dns.New(c, dns.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	addr, _ := s.Addr(ctx)
	<-s.Synced()
	resp, err := mdns.Exchange(new(mdns.Msg).SetQuestion("web.default.svc.cluster.local.", mdns.TypeA), addr.String())
	fmt.Println(resp.Answer[0].(*mdns.A).A, err)
	cancel()
	fmt.Println(<-done)
	// Output:
	// 10.96.0.10 <nil>
	// <nil>
}

func TestDeadUpstreamIsSkipped(t *testing.T) {
	var asked atomic.Int32
	broken, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan struct{})
	go func() { // replies with one byte, which fails an exchange without a timeout
		defer close(done)
		for buf := make([]byte, 512); ; {
			_, from, err := broken.ReadFrom(buf)
			if err != nil {
				return
			}
			asked.Add(1)
			_, _ = broken.WriteTo(buf[:1], from)
		}
	}()
	defer func() { require.NoError(t, broken.Close()); <-done }()
	_, alive := start(t, filled(), dns.Config{Domain: "other.test"})
	s, _ := start(t, filled(), dns.Config{Upstreams: []string{broken.LocalAddr().String(), alive}})
	for range 5 {
		require.Len(t, s.Respond(t.Context(), query("web.default.svc.other.test.", mdns.TypeA), true).Answer, 1)
	}
	require.EqualValues(t, 1, asked.Load())
}

func TestAddressInUse(t *testing.T) {
	address, release, err := testport.Hold(netip.MustParseAddr("127.0.0.2"))
	if err != nil {
		t.Skipf("this system has one loopback address: %v", err)
	}
	defer release()
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", address.String())
	require.NoError(t, err)
	s, err := dns.New(filled(), dns.Config{Addr: taken.Addr().String()})
	require.NoError(t, err)
	err = s.Run(t.Context())
	require.Error(t, err)
	suggested := regexp.MustCompile(`use (\S+), which is free`).FindStringSubmatch(err.Error())
	require.NotNil(t, suggested, err)
	require.True(t, netip.MustParseAddrPort(suggested[1]).Addr().IsLoopback())
	start(t, filled(), dns.Config{Addr: suggested[1]})

	require.NoError(t, taken.Close())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		select {
		case <-s.Synced():
			cancel()
		case <-ctx.Done():
		}
	}()
	require.NoError(t, s.Run(ctx), "it can run once the address is free")
}
