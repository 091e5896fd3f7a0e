package e2e_test

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestEndpointsOfTheAPI checks that a restart keeps an EndpointSlice that a user added and drops that of a former member.
func TestEndpointsOfTheAPI(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", EmbeddedNetwork: true, Without: keelson.Controllers | keelson.Scheduler}
	subset := func(ip string, port int) corev1.EndpointSubset {
		return corev1.EndpointSubset{Addresses: []corev1.EndpointAddress{{IP: ip}}, Ports: []corev1.EndpointPort{{Name: "https", Port: int32(port), Protocol: corev1.ProtocolTCP}}}
	}
	endpoints := func(cluster *keelson.Cluster) []corev1.EndpointSubset {
		e, err := client.For(cluster.Client(), kind.Endpoints).Get(t.Context(), "default", "kubernetes")
		require.NoError(t, err)
		return e.Subsets
	}
	here := func(cluster *keelson.Cluster) corev1.EndpointSubset {
		at, err := netip.ParseAddrPort(strings.TrimPrefix(cluster.URL(), "https://"))
		require.NoError(t, err)
		return subset(at.Addr().String(), int(at.Port()))
	}
	cluster, stop := startStoppable(t, cfg)
	require.NoError(t, cluster.Ready(t.Context()))
	require.Equal(t, []corev1.EndpointSubset{here(cluster)}, endpoints(cluster))
	for name, address := range map[string]string{"balancer": "192.0.2.1", "kubernetes-b": "192.0.2.2"} {
		_, err := client.For(cluster.Client(), kind.EndpointSlice).Create(t.Context(), &discoveryv1.EndpointSlice{
			ObjectMeta:  metav1.ObjectMeta{Namespace: "default", Name: name, Labels: map[string]string{discoveryv1.LabelServiceName: "kubernetes"}},
			AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{address}}},
			Ports: []discoveryv1.EndpointPort{{Name: new("https"), Port: new(int32(443))}},
		})
		require.NoError(t, err)
	}
	stop()

	cluster = start(t, cfg)
	require.NoError(t, cluster.Ready(t.Context()))
	require.Equal(t, []corev1.EndpointSubset{subset("192.0.2.1", 443), here(cluster)}, endpoints(cluster))
}

func TestTargetPortOfTheAPIFollowsTheListener(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir(), Without: keelson.Controllers | keelson.Scheduler}
	for _, at := range []string{"10.0.0.1:6443", "10.0.0.1:7443"} {
		synctest.Test(t, func(t *testing.T) {
			cfg, _ := inMemory(cfg, at)
			svc, err := client.For(start(t, cfg).Client(), kind.Service).Get(t.Context(), "default", "kubernetes")
			require.NoError(t, err)
			require.EqualValues(t, 443, svc.Spec.Ports[0].Port)
			require.EqualValues(t, netip.MustParseAddrPort(at).Port(), svc.Spec.Ports[0].TargetPort.IntVal)
		})
	}
}

// TestServiceRangeIsPublished compares the ServiceCIDR with the addresses that Services get, even when the same state is given another
// CIDR.
func TestServiceRangeIsPublished(t *testing.T) {
	dir := t.TempDir()
	for i, configured := range []string{"", "", "10.20.0.7/24"} {
		cfg := keelson.Config{DataDir: dir, Without: keelson.Controllers | keelson.Scheduler}
		want := "10.96.0.0/16"
		if configured != "" {
			cfg.ServiceRange, want = netip.MustParsePrefix(configured), "10.20.0.0/24"
		}
		cluster, stop := startStoppable(t, cfg)
		r, err := client.For(cluster.Client(), kind.ServiceCIDR).Get(t.Context(), "", "kubernetes")
		require.NoError(t, err)
		require.Equal(t, []string{want}, r.Spec.CIDRs)
		require.True(t, meta.IsStatusConditionTrue(r.Status.Conditions, networkingv1.ServiceCIDRConditionReady))

		svc := kind.Service.New()
		svc.Namespace, svc.Name = "default", string(rune('a'+i))
		svc.Spec.Ports = []corev1.ServicePort{{Port: 80}}
		svc, err = client.For(cluster.Client(), kind.Service).Create(t.Context(), svc)
		require.NoError(t, err)
		require.True(t, netip.MustParsePrefix(want).Contains(netip.MustParseAddr(svc.Spec.ClusterIP)), svc.Spec.ClusterIP)
		stop()
	}
}
