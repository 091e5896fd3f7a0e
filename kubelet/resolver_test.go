package kubelet

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// lineOf formats a resolver configuration as one line.
func lineOf(c *runtimeapi.DNSConfig) string {
	return strings.Join(c.Servers, " ") + " | " + strings.Join(c.Searches, " ") + " | " + strings.Join(c.Options, " ")
}

func TestParseResolver(t *testing.T) {
	require.Equal(t, "10.0.0.2 fe80::1%eth0 | b.org c.org | ndots:2 rotate", lineOf(parseResolver(`# written by hand
; nameserver 1.1.1.1
nameserver 10.0.0.2
nameserver fe80::1%eth0
nameserver
search a.org
search b.org. . c.org
options ndots:1 rotate
options ndots:2
`)))
}

func TestDNS(t *testing.T) {
	machine := parseResolver("nameserver 10.0.0.2\nsearch lan\noptions rotate")
	dns := []netip.Addr{netip.MustParseAddr("10.96.0.10")}
	const inCluster = "10.96.0.10 | default.svc.cluster.local svc.cluster.local cluster.local lan | ndots:5"
	for _, tc := range []struct {
		spec    string
		cluster []netip.Addr
		want    string
		over    string
	}{
		{`{}`, dns, inCluster, ""},
		{`{}`, nil, "10.0.0.2 | lan | rotate", ""},
		{`dnsPolicy: Default`, dns, "10.0.0.2 | lan | rotate", ""},
		{`hostNetwork: true`, dns, "10.0.0.2 | lan | rotate", ""},
		{`{hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet}`, dns, inCluster, ""},
		{`dnsConfig: {options: [{name: ndots, value: "1"}]}`, nil, "10.0.0.2 | lan | rotate ndots:1", ""},
		{`dnsConfig: {options: [{name: ndots, value: "1"}, {name: edns0}], searches: [lan, more]}`, dns, "10.96.0.10 | default.svc.cluster.local svc.cluster.local cluster.local lan more | ndots:1 edns0", ""},
		{`{dnsPolicy: None, dnsConfig: {nameservers: [1.1.1.1]}}`, dns, "1.1.1.1 |  | ", ""},
		{`{dnsPolicy: None, dnsConfig: {nameservers: [1.1.1.1, 1.1.1.2, 1.1.1.3, 1.1.1.4]}}`, dns, "1.1.1.1 1.1.1.2 1.1.1.3 |  | ", "1.1.1.4"},
	} {
		got, over := dnsOf(podWith(t, tc.spec), machine, tc.cluster, "cluster.local")
		require.Equal(t, tc.want, lineOf(got), tc.spec)
		require.Equal(t, tc.over, over, tc.spec)
	}
	require.Equal(t, "10.0.0.2 | lan | rotate", lineOf(machine), "the machine's own is left alone")
}

func TestResolverConfig(t *testing.T) {
	file := filepath.Join(t.TempDir(), "resolv.conf")
	require.NoError(t, os.WriteFile(file, []byte("nameserver 192.0.2.1\n"), 0o600))
	k := &Kubelet{config: Config{ResolverConfig: file}}
	got, err := k.dns(podWith(t, `{}`), &features{})
	require.NoError(t, err)
	require.Equal(t, []string{"192.0.2.1"}, got.Servers)
	k.config.ResolverConfig = file + ".gone"
	_, err = k.dns(podWith(t, `{}`), &features{})
	require.ErrorContains(t, err, "resolver configuration: open")

	k.config.ResolverConfig = ""
	got, err = k.dns(podWith(t, `{}`), &features{})
	require.NoError(t, err)
	require.Nil(t, got, "plain processes read the machine's file")
	got, err = k.dns(podWith(t, `{}`), &features{containers: true})
	require.NoError(t, err)
	require.NotNil(t, got)
}
