package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/networkpolicy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// TestKubeDNSService restarts a cluster with other DNS addresses, and compares the rules that a proxy would get.
func TestKubeDNSService(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		lo, err := netlink.LinkByName("lo")
		require.NoError(t, err)
		address, err := netlink.ParseAddr("10.99.0.1/32")
		require.NoError(t, err)
		require.NoError(t, netlink.AddrAdd(lo, address))
		cfg := keelson.Config{DataDir: t.TempDir(), Listen: "10.99.0.1:6443", DNSUpstreams: []string{}, Without: keelson.Controllers | keelson.Scheduler}
		restart := func(dns, want string, then func(client.Client)) {
			t.Helper()
			cfg.DNS = dns
			cluster, stop := startStoppable(t, cfg)
			defer stop()
			endpoints, err := client.For(cluster.Client(), kind.EndpointSlice).List(t.Context(), client.InNamespace("kube-system"))
			require.NoError(t, err)
			svc, err := client.For(cluster.Client(), kind.Service).Get(t.Context(), "kube-system", "kube-dns")
			if want == "" {
				require.True(t, apierrors.IsNotFound(err), err)
				require.Empty(t, endpoints.Items)
				return
			}
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("kube-system/kube-dns:dns UDP cluster 10.96.0.10:53 -> %s\nkube-system/kube-dns:dns-tcp TCP cluster 10.96.0.10:53 -> %[1]s\n", want),
				proxy.BuildTable([]*corev1.Service{svc}, endpoints.Items, proxy.Node{}).String())
			if then != nil {
				then(cluster.Client())
			}
		}
		restart("10.99.0.1:53", "10.99.0.1:53", func(c client.Client) { // as left by a control plane that is gone
			_, err := client.For(c, kind.EndpointSlice).Create(t.Context(), &discoveryv1.EndpointSlice{
				ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "kube-dns-b", Labels: map[string]string{
					discoveryv1.LabelServiceName: "kube-dns", discoveryv1.LabelManagedBy: "dns.keelson.dev",
				}},
				AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.99.0.2"}}},
				Ports: []discoveryv1.EndpointPort{{Name: new("dns-tcp"), Port: new(int32(53))}},
			})
			require.NoError(t, err)
		})
		restart("0.0.0.0:1053", "10.99.0.1:1053", nil)
		restart("127.0.0.1:53", "", nil)
		restart("10.99.0.1:53", "10.99.0.1:53", func(c client.Client) { // as the manifest of CoreDNS does
			_, err := client.For(c, kind.Service).Mutate(t.Context(), "kube-system", "kube-dns", func(s *corev1.Service) error {
				s.Spec.Selector = map[string]string{"k8s-app": "kube-dns"}
				return nil
			})
			require.NoError(t, err)
		})
		restart("10.99.0.1:53", "none", nil)
		restart("", "none", nil)
	})
}

// TestKubeDNSAfterGrowth adds a member, and checks the slices of kube-dns and that the usual egress rule allows both servers.
func TestKubeDNSAfterGrowth(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		lo, err := netlink.LinkByName("lo")
		require.NoError(t, err)
		member := func(ip string, join controlplane.JoinConfig) *keelson.Cluster {
			address, err := netlink.ParseAddr(ip + "/32")
			require.NoError(t, err)
			require.NoError(t, netlink.AddrAdd(lo, address))
			return start(t, keelson.Config{
				DataDir: t.TempDir(), Listen: ip + ":6443", DNS: ip + ":53", DNSUpstreams: []string{}, Join: join,
				Without: keelson.Controllers | keelson.Scheduler,
			})
		}
		first := member("10.99.0.1", controlplane.JoinConfig{})
		token, err := first.MemberToken(t.Context(), time.Hour)
		require.NoError(t, err)
		hash, err := first.CAHash(t.Context())
		require.NoError(t, err)
		second := member("10.99.0.2", controlplane.JoinConfig{Servers: []string{first.URL()}, CAHash: hash, Token: token, Name: "b"})
		require.NoError(t, second.Ready(t.Context()))

		ctx, c := t.Context(), first.Client()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			all, err := client.For(c, kind.EndpointSlice).List(ctx)
			require.NoError(t, err)
			var names []string
			for _, s := range all.Items {
				names = append(names, s.Name)
			}
			want := []string{"kubernetes", "kubernetes-b", "kubernetes-member-1", "kube-dns-b", "kube-dns-member-1"}
			require.ElementsMatch(t, want, names)
		}, time.Minute, 100*time.Millisecond)

		_, err = client.Apply(ctx, c, first.Kinds(), []byte(`
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: c, image: i}]}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: dns}
spec:
  podSelector: {}
  egress:
    - to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}, podSelector: {matchLabels: {k8s-app: kube-dns}}}]
`))
		require.NoError(t, err)
		_, err = client.For(c, kind.Pod).MutateStatus(ctx, "default", "web", func(p *corev1.Pod) error {
			p.Status.PodIP, p.Status.PodIPs = "10.244.0.2", []corev1.PodIP{{IP: "10.244.0.2"}}
			return nil
		})
		require.NoError(t, err)
		for _, server := range []string{"10.99.0.1", "10.99.0.2"} {
			for _, protocol := range []corev1.Protocol{corev1.ProtocolUDP, corev1.ProtocolTCP} {
				for port, want := range map[int32]bool{53: true, 6443: false} {
					why, err := networkpolicy.Explain(ctx, c, "default/web", server, protocol, port)
					require.NoError(t, err)
					require.Equal(t, want, why.Allowed, "%s:%d/%s: %s", server, port, protocol, why)
				}
			}
		}
	})
}
