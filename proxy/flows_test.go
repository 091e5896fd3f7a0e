package proxy_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestFlows(t *testing.T) {
	at := netip.MustParseAddrPort
	dns := proxytest.RuleFor("dns", corev1.ProtocolUDP, at("10.96.0.1:53"), at("10.0.0.1:53"), at("10.0.0.2:53"))
	dns.NodePort, dns.External = 30053, dns.Internal
	web := proxytest.RuleFor("web", corev1.ProtocolTCP, at("10.96.0.2:80"), at("10.0.0.1:80"))
	left := dns
	left.Backends = []proxy.Backend{dns.Backends[0], {Addr: at("10.0.0.2:53"), Terminating: true, Serving: true}, {Addr: at("10.0.0.3:53")}}

	var f proxy.Flows
	require.Nil(t, f.Apply(proxy.Table{Rules: []proxy.Rule{web}}), "connections over TCP end by themselves")
	for _, step := range []struct {
		name  string
		table proxy.Table
		stale map[string]bool // by "to backend"
	}{
		{"a Service comes", proxy.Table{Rules: []proxy.Rule{dns, web}}, map[string]bool{
			"10.96.0.1:53 10.0.0.1:53":    false,
			"10.96.0.1:53 10.0.0.9:53":    true,
			"10.96.0.1:53 10.96.0.1:53":   true, // went to the gateway until now
			"10.96.0.1:54 10.0.0.9:54":    false,
			"127.0.0.1:30053 10.0.0.2:53": false,
			"127.0.0.1:30053 10.0.0.9:53": true,
			"192.0.2.1:30053 10.0.0.9:53": false, // another machine's
			"10.96.0.2:80 10.0.0.9:80":    false,
		}},
		{"backends leave", proxy.Table{Rules: []proxy.Rule{left, web}}, map[string]bool{
			"10.96.0.1:53 10.0.0.1:53": false,
			"10.96.0.1:53 10.0.0.2:53": false, // it is terminating, and serves its existing clients
			"10.96.0.1:53 10.0.0.3:53": true,
		}},
		{"the Service goes", proxy.Table{}, map[string]bool{
			"10.96.0.1:53 10.0.0.1:53":        true,
			"127.0.0.1:30053 10.0.0.1:53":     true,
			"127.0.0.1:30053 127.0.0.1:30053": false, // a process on the node
		}},
	} {
		stale := f.Apply(step.table)
		require.NotNil(t, stale, step.name)
		for flow, want := range step.stale {
			var to, backend string
			_, err := fmt.Sscan(flow, &to, &backend)
			require.NoError(t, err)
			require.Equal(t, want, stale(proxy.Flow{To: at(to), Backend: at(backend)}), "%s: %s", step.name, flow)
		}
		require.Nil(t, f.Apply(step.table), "%s: nothing changed since", step.name)
	}
}

func TestFlowsOfARuleWithOnlyANodePort(t *testing.T) {
	at := netip.MustParseAddrPort
	rule := proxytest.RuleFor("dns", corev1.ProtocolUDP, at("10.96.0.1:53"), at("10.0.0.1:53"))
	rule.ClusterIPs, rule.NodePort, rule.External = nil, 30053, rule.Internal
	require.Empty(t, rule.VIPs())

	var f proxy.Flows
	stale := f.Apply(proxy.Table{Rules: []proxy.Rule{rule}})
	require.NotNil(t, stale)
	require.True(t, stale(proxy.Flow{To: at("127.0.0.1:30053"), Backend: at("10.0.0.9:53")}))
	require.False(t, stale(proxy.Flow{To: at("127.0.0.1:30053"), Backend: at("10.0.0.1:53")}))
}
