package dns_test

import (
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/proxy/dns"
)

// TestForwardedResponsesAreCheckedAndCached has an upstream that sends responses to other queries before the right one.
func TestForwardedResponsesAreCheckedAndCached(t *testing.T) {
	conn, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:0")
	require.NoError(t, err)
	var asked atomic.Int32
	started, done := make(chan struct{}), make(chan error)
	upstream := &mdns.Server{PacketConn: conn, NotifyStartedFunc: func() { close(started) }, Handler: mdns.HandlerFunc(func(w mdns.ResponseWriter, req *mdns.Msg) {
		asked.Add(1)
		for i, change := range []func(*mdns.Msg){func(m *mdns.Msg) { m.Id++ }, func(m *mdns.Msg) { m.Question[0].Name = "other.test." }, func(*mdns.Msg) {}} {
			resp := new(mdns.Msg).SetReply(req)
			resp.Answer = []mdns.RR{&mdns.A{Hdr: mdns.RR_Header{Name: req.Question[0].Name, Rrtype: mdns.TypeA, Class: mdns.ClassINET, Ttl: 3600}, A: net.IPv4(192, 0, 2, byte(i))}}
			change(resp)
			if err := w.WriteMsg(resp); err != nil {
				t.Error(err)
			}
		}
	})}
	go func() { done <- upstream.ActivateAndServe() }()
	<-started
	_, addr := start(t, filled(), dns.Config{Upstreams: []string{conn.LocalAddr().String()}, UpstreamTimeout: time.Minute})
	ask := func(name string) *mdns.Msg {
		resp, _, err := (&mdns.Client{Timeout: time.Minute}).Exchange(query(name, mdns.TypeA), addr)
		require.NoError(t, err)
		return resp
	}
	for _, name := range []string{"a.test.", "b.test.", "A.test.", "b.test."} {
		require.Equal(t, "192.0.2.2", ask(name).Answer[0].(*mdns.A).A.String())
	}
	require.EqualValues(t, 2, asked.Load())
	require.NoError(t, upstream.Shutdown())
	require.NoError(t, <-done)
	require.Len(t, ask("a.test.").Answer, 1)
	require.Equal(t, mdns.RcodeServerFailure, ask("c.test.").Rcode)
}

func TestNamesThatOnlyResembleTheDomain(t *testing.T) {
	s, _ := start(t, filled(), dns.Config{})
	for name, want := range map[string]int{
		"mycluster.local.": mdns.RcodeRefused, `my\.cluster.local.`: mdns.RcodeRefused, `a\.b.cluster.local.`: mdns.RcodeNameError, "Cluster.Local.": mdns.RcodeSuccess,
	} {
		require.Equal(t, want, s.Respond(t.Context(), query(name, mdns.TypeA), true).Rcode, name)
	}
}

func TestAddressesAreShuffled(t *testing.T) {
	s, _ := start(t, filled(), dns.Config{})
	first := map[string]bool{}
	for range 100 {
		first[s.Respond(t.Context(), query("db.default.svc.cluster.local.", mdns.TypeA), true).Answer[0].(*mdns.A).A.String()] = true
	}
	require.Equal(t, map[string]bool{"10.0.0.2": true, "10.0.0.3": true}, first)
}

// A client with a connected socket accepts a response only from the address that it asked.
func TestWildcardAddressAndMalformedDatagrams(t *testing.T) {
	_, addr := start(t, filled(), dns.Config{Addr: "0.0.0.0:0"})
	_, port, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	host := "127.0.0.1"
	if runtime.GOOS == "linux" {
		host = "127.0.0.7"
	}
	conn, err := mdns.Dial("udp", net.JoinHostPort(host, port))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	packet, err := query("web.default.svc.cluster.local.", mdns.TypeA).Pack()
	require.NoError(t, err)
	_, err = conn.Write(packet[:5]) // gets no response
	require.NoError(t, err)
	for length, want := range map[int]int{20: mdns.RcodeFormatError, len(packet): mdns.RcodeSuccess} {
		_, err = conn.Write(packet[:length])
		require.NoError(t, err)
		resp, err := conn.ReadMsg()
		require.NoError(t, err)
		require.Equal(t, want, resp.Rcode)
	}
}
