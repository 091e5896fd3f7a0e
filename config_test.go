package keelson

import (
	"context"
	"net"
	"net/netip"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestWhichEndpointsAreHere(t *testing.T) {
	nodes := []NodeConfig{{Name: "a", Kubelet: kubelet.Config{Labels: map[string]string{corev1.LabelTopologyZone: "west"}}}, {Name: "b"}}
	for _, tt := range []struct {
		cfg  Config
		want proxy.Config
	}{
		{Config{Proxy: &ProxyConfig{}, Nodes: nodes, EmbeddedNetwork: true}, proxy.Config{EveryNode: true}},
		{Config{Proxy: &ProxyConfig{}}, proxy.Config{}},
		{Config{Proxy: &ProxyConfig{}, Nodes: nodes}, proxy.Config{NodeName: "a", Zone: "west"}},
		{Config{Proxy: &ProxyConfig{NodeName: "b"}, Nodes: nodes}, proxy.Config{NodeName: "b"}},
		{Config{Proxy: &ProxyConfig{NodeName: "c", Zone: "east"}, Nodes: nodes}, proxy.Config{NodeName: "c", Zone: "east"}},
	} {
		require.Equal(t, tt.want, tt.cfg.proxyConfig())
	}
}

// TestOtherNamesAreForwarded asks the cluster's name server for a name that another server has.
func TestOtherNamesAreForwarded(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	other := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, req *dns.Msg) {
		answer := new(dns.Msg)
		answer.SetReply(req)
		answer.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: req.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(192, 0, 2, 7)}}
		_ = w.WriteMsg(answer)
	})}
	served := make(chan error, 1)
	go func() { served <- other.ActivateAndServe() }()

	cluster, err := New(Config{DNS: "127.0.0.1:0", DNSUpstreams: []string{conn.LocalAddr().String()}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	at, err := cluster.DNSAddr(ctx)
	require.NoError(t, err)
	answer, err := dns.Exchange(new(dns.Msg).SetQuestion("example.com.", dns.TypeA), at.String())
	require.NoError(t, err)
	require.Len(t, answer.Answer, 1)
	require.Equal(t, "192.0.2.7", answer.Answer[0].(*dns.A).A.String())
	cancel()
	require.NoError(t, <-ended)
	require.NoError(t, other.Shutdown())
	require.NoError(t, <-served)
}

func TestNodeAddress(t *testing.T) {
	require.Equal(t, "127.0.0.1", nodeAddress(runtimetest.New(runtimetest.Config{}), "10.0.0.7"), "only containers have another loopback")
	containers := &cri.Runtime{}
	require.Equal(t, "10.0.0.7", nodeAddress(containers, "10.0.0.7"))
	_, err := netip.ParseAddr(nodeAddress(containers, ""))
	require.NoError(t, err)
}

func TestMachineAddresses(t *testing.T) {
	testenv.Need(t, "an address other than loopback", "sh", "-c", `test -n "$(ip -o address show scope global)"`)
	every := hostnet.IPs()
	require.Contains(t, every, hostnet.IP())
	names := clusterpki.ServerHosts("0.0.0.0:6443", nil)
	for _, ip := range every {
		require.Contains(t, names, ip.String(), "others may know the machine by any of its addresses")
	}
	require.NotContains(t, clusterpki.ServerHosts("127.0.0.1:6443", nil), hostnet.IP().String())
}
