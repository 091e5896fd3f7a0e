package e2e_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const serviceCIDR4, serviceCIDR6 = "10.96.0.0/16", "fd00:96::/112"

// putService creates the Service or, if it exists, overwrites the given fields of its spec. It returns the policy and the
// families, and checks that each family has a cluster IP in its CIDR.
func putService(t *testing.T, cluster *keelson.Cluster, name, fields string) (string, error) {
	t.Helper()
	services := client.For(cluster.Client(), kind.Service)
	set := func(s *corev1.Service) error { return yaml.Unmarshal([]byte("{"+fields+"}"), &s.Spec) }
	svc, err := services.Mutate(t.Context(), "default", name, set)
	if err != nil && client.IgnoreNotFound(err) == nil {
		svc = kind.Service.New()
		svc.Namespace, svc.Name, svc.Spec.Ports = "default", name, []corev1.ServicePort{{Port: 80}}
		require.NoError(t, set(svc))
		svc, err = services.Create(t.Context(), svc)
	}
	if err != nil {
		return "", err
	}
	if svc.Spec.Type == corev1.ServiceTypeExternalName {
		require.Empty(t, svc.Spec.ClusterIPs)
		return "", nil
	}
	words := []string{string(*svc.Spec.IPFamilyPolicy)}
	for i, family := range svc.Spec.IPFamilies {
		words = append(words, string(family))
		if svc.Spec.ClusterIP == corev1.ClusterIPNone {
			continue
		}
		require.Len(t, svc.Spec.ClusterIPs, len(svc.Spec.IPFamilies))
		require.Equal(t, svc.Spec.ClusterIP, svc.Spec.ClusterIPs[0])
		cidr := map[corev1.IPFamily]string{corev1.IPv4Protocol: serviceCIDR4, corev1.IPv6Protocol: serviceCIDR6}[family]
		require.True(t, netip.MustParsePrefix(cidr).Contains(netip.MustParseAddr(svc.Spec.ClusterIPs[i])), svc.Spec.ClusterIPs)
	}
	return strings.Join(words, " "), nil
}

// serviceStep is a write of a Service, and its result or a part of its error.
type serviceStep struct{ name, fields, want string }

func runServiceSteps(t *testing.T, cluster *keelson.Cluster, steps ...serviceStep) {
	t.Helper()
	for _, s := range steps {
		got, err := putService(t, cluster, s.name, s.fields)
		if want, fails := strings.CutPrefix(s.want, "error: "); fails {
			require.ErrorContains(t, err, want, s)
			continue
		}
		require.NoError(t, err, s)
		require.Equal(t, s.want, got, s)
	}
}

func TestDualStackServices(t *testing.T) {
	cluster := start(t, keelson.Config{SecondaryServiceRange: netip.MustParsePrefix(serviceCIDR6), Without: keelson.Controllers | keelson.Scheduler})
	runServiceSteps(t, cluster, []serviceStep{
		{"both", "clusterIP: 10.96.0.20, clusterIPs: [10.96.0.20, 'FD00:96:0::20'], ipFamilyPolicy: RequireDualStack", "RequireDualStack IPv4 IPv6"},
		{"taken", "clusterIP: 'fd00:96::20'", "error: provided IP is already allocated"},
		{"outside", "clusterIP: 'fd00:97::20'", "error: does not match the current range"},
		{"network", "clusterIP: 'fd00:96::'", "error: does not match the current range"},
		{"broadcast", "clusterIP: 10.96.255.255", "error: does not match the current range"},
		{"both", "clusterIPs: [10.96.0.20]", "error: must be 'SingleStack' to release the secondary cluster IP"},
		{"both", "clusterIPs: [10.96.0.20, 'fd00:96::21']", "error: may not change once set"},
		{"both", "ipFamilyPolicy: SingleStack", "SingleStack IPv4"},
		{"taken", "clusterIP: 'fd00:96::20'", "SingleStack IPv6"},
		{"both", "clusterIPs: [10.96.0.20, 'fd00:96::20'], ipFamilyPolicy: PreferDualStack", "error: provided IP is already allocated"},
		{"both", "clusterIPs: [10.96.0.20, 'fd00:96::21'], ipFamilyPolicy: PreferDualStack", "PreferDualStack IPv4 IPv6"},

		{"plain", "", "SingleStack IPv4"},
		{"plain", "ipFamilies: [IPv4, IPv6]", "error: when multiple IP families are specified"},
		{"plain", "ipFamilyPolicy: RequireDualStack", "RequireDualStack IPv4 IPv6"},
		{"plain", "clusterIP: '', clusterIPs: null, ipFamilies: null, ipFamilyPolicy: null", "RequireDualStack IPv4 IPv6"},
		{"plain", "type: ExternalName, externalName: a.example", ""},
		{"plain", "type: NodePort, ipFamilyPolicy: PreferDualStack, ipFamilies: [IPv6]", "PreferDualStack IPv6 IPv4"},
		{"plain", "ipFamilies: [IPv4, IPv6]", "error: expected an IPv4 value"},
		{"plain", "ipFamilyPolicy: SingleStack", "SingleStack IPv6"},

		{"headless", "clusterIP: None, selector: {a: b}", "SingleStack IPv4"},
		{"headless", "ipFamilyPolicy: PreferDualStack", "PreferDualStack IPv4 IPv6"},
		{"manual", "clusterIP: None", "RequireDualStack IPv4 IPv6"},
	}...)
}

func TestClusterGainsAndLosesAFamily(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir(), Without: keelson.Controllers | keelson.Scheduler}
	phase := func(cidrs string, steps ...serviceStep) {
		t.Helper()
		cluster, stop := startStoppable(t, cfg)
		defer stop()
		published, err := client.For(cluster.Client(), kind.ServiceCIDR).Get(t.Context(), "", "kubernetes")
		require.NoError(t, err)
		require.Equal(t, cidrs, strings.Join(published.Spec.CIDRs, ","))
		runServiceSteps(t, cluster, steps...)
	}
	const prefer, both = "ipFamilyPolicy: PreferDualStack", "ipFamilyPolicy: RequireDualStack"
	phase(serviceCIDR4, serviceStep{"old", prefer, "PreferDualStack IPv4"}, serviceStep{"new", both, "error: not configured for dual-stack"})
	cfg.SecondaryServiceRange = netip.MustParsePrefix(serviceCIDR6)
	phase(serviceCIDR4+","+serviceCIDR6,
		serviceStep{"old", "selector: {a: b}", "PreferDualStack IPv4"}, serviceStep{"old", both, "RequireDualStack IPv4 IPv6"})
	cfg.SecondaryServiceRange = netip.Prefix{}
	phase(serviceCIDR4+","+serviceCIDR6, serviceStep{"new", both, "RequireDualStack IPv4 IPv6"})
	cfg.ServiceRange = netip.MustParsePrefix(serviceCIDR4)
	phase(serviceCIDR4,
		serviceStep{"old", "selector: {a: c}", "RequireDualStack IPv4 IPv6"}, serviceStep{"old", "ipFamilyPolicy: SingleStack", "SingleStack IPv4"})
}

func TestIPv6OnlyCluster(t *testing.T) {
	cfg := keelson.Config{Listen: "127.0.0.1:0", ServiceRange: netip.MustParsePrefix(serviceCIDR6), Without: keelson.Controllers | keelson.Scheduler}
	cluster := start(t, cfg)
	api, err := client.For(cluster.Client(), kind.Service).Get(t.Context(), "default", "kubernetes")
	require.NoError(t, err)
	require.Equal(t, []string{"fd00:96::1"}, api.Spec.ClusterIPs)
	runServiceSteps(t, cluster,
		serviceStep{"plain", "ipFamilyPolicy: PreferDualStack", "PreferDualStack IPv6"},
		serviceStep{"four", "ipFamilies: [IPv4]", "error: not configured on this cluster"})

	cfg.SecondaryServiceRange = netip.MustParsePrefix("fd00:97::/112")
	_, err = keelson.New(cfg)
	require.ErrorContains(t, err, "want the other IP family")
	_, err = keelson.New(keelson.Config{ServiceRange: cfg.ServiceRange, Proxy: &keelson.ProxyConfig{}})
	require.ErrorContains(t, err, "the embedded network is IPv4 only")
}
