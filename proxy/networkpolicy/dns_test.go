package networkpolicy

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

const (
	kubeSystem  = `namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}`
	kubeDNS     = `podSelector: {matchLabels: {k8s-app: kube-dns}}`
	usualPorts  = `ports: [{port: 53, protocol: UDP}, {port: 53}]`
	usualEgress = `{to: [{` + kubeSystem + `, ` + kubeDNS + `}], ` + usualPorts + `}`
)

// dnsCases are egress rules in the namespace default, and the protocols over which each allows Keelson's DNS server.
var dnsCases = []struct{ rule, protocols string }{
	{usualEgress, "UDP TCP"},
	{`{to: [{namespaceSelector: {}}], ` + usualPorts + `}`, "UDP TCP"},
	{`{to: [{namespaceSelector: {}}]}`, "UDP TCP"},
	{`{` + usualPorts + `}`, "UDP TCP"},
	{`{to: [{` + kubeSystem + `}], ports: [{port: 53, protocol: UDP}]}`, "UDP"},
	{`{to: [{namespaceSelector: {}, ` + kubeDNS + `}], ports: [{port: dns-tcp}, {port: metrics, protocol: UDP}]}`, "TCP"},
	{`{to: [{` + kubeSystem + `}], ports: [{port: dns, protocol: UDP}, {port: dns}]}`, "UDP"},
	{`{to: [{` + kubeSystem + `}], ports: [{protocol: UDP}, {port: 54, endPort: 79}, {port: 1, endPort: 52}]}`, "UDP"},
	{`{to: [{` + kubeSystem + `}], ports: [{port: 80, endPort: 82}]}`, "TCP"},
	{`{to: [{` + kubeDNS + `}], ` + usualPorts + `}`, ""},
	{`{to: [{` + kubeSystem + `, podSelector: {matchLabels: {k8s-app: other}}}]}`, ""},
	{`{to: [{namespaceSelector: {matchLabels: {project: a}}}]}`, ""},
	{`{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ` + usualPorts + `}`, ""},
}

func egressPolicy(rule string) string {
	return `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: dns}, spec: {podSelector: {}, egress: [` + rule + `]}}`
}

// dnsSlice returns a slice of kube-dns with one server, which listens on port 81.
func dnsSlice(name, manager, address string) string {
	family := "IPv4"
	if strings.Contains(address, ":") {
		family = "IPv6"
	}
	return fmt.Sprintf(`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {namespace: kube-system, name: %s,
		labels: {kubernetes.io/service-name: kube-dns, endpointslice.kubernetes.io/managed-by: %s}}, addressType: %s,
		endpoints: [{addresses: [%q]}],
		ports: [{name: dns, port: 81, protocol: UDP}, {name: dns-tcp, port: 81}, {name: metrics, port: 82}]}`,
		name, manager, family, address)
}

func TestExplainDNS(t *testing.T) {
	cp := controllertest.New(t)
	addPod(cp, "default", "web", "web", "one", 80, "10.0.0.2")
	cp.Apply(dnsSlice("ours", "dns.keelson.dev", "10.0.1.2"))
	cp.Apply(dnsSlice("theirs", "example.com", "10.0.2.2"))
	allowed := func(from, to string, protocol corev1.Protocol, port int32) bool {
		e, err := Explain(t.Context(), cp.Client, from, to, protocol, port)
		require.NoError(t, err)
		return e.Allowed
	}
	for _, test := range dnsCases {
		cp.Apply(egressPolicy(test.rule))
		for _, protocol := range []corev1.Protocol{corev1.ProtocolUDP, corev1.ProtocolTCP} {
			want := strings.Contains(test.protocols, string(protocol))
			require.Equal(t, want, allowed("default/web", "10.0.1.2", protocol, 81), "%s over %s", test.rule, protocol)
			require.False(t, allowed("default/web", "10.0.1.2", protocol, 82), "another port: %s", test.rule)
			require.False(t, allowed("default/web", "10.0.2.2", protocol, 81), "another manager: %s", test.rule)
		}
	}

	cp.Apply(`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: in},
		spec: {podSelector: {}, ingress: [{from: [{namespaceSelector: {}}]}]}}`)
	require.False(t, allowed("10.0.1.2", "default/web", corev1.ProtocolUDP, 81), "its machine is no pod for ingress")
}

// dnsRules returns the rules for the port of the servers in dnsSlice.
func (f *fakeTable) dnsRules() (rules []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.rules.chains {
		rules = append(rules, c.rules...)
	}
	return slices.DeleteFunc(rules, func(rule string) bool { return !strings.Contains(rule, "udp dport 81") })
}

func TestRulesFollowDNSServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, table := controllertest.New(t), &fakeTable{}
		pod := addPod(cp, "default", "web", "web", "one", 80, "10.0.0.2")
		cp.Apply(egressPolicy(usualEgress))
		cp.Apply(dnsSlice("a", "dns.keelson.dev", "10.0.1.2"))
		cp.Faults.Inject(controllertest.Fault{Kind: kind.EndpointSlice.Kind(), Count: 2, Delay: time.Second})
		e := newEnforcer(Config{}, table.write)
		run(t, e, cp.Faults.Wrap(cp.Client))
		require.NoError(t, admit(t, e, pod, "10.0.0.2"))
		require.Equal(t, []string{"ip daddr 10.0.1.2 udp dport 81 accept"}, table.dnsRules(), "the first rules have it")

		cp.Apply(dnsSlice("b", "dns.keelson.dev", "fd00::3"))
		controllertest.Delete(cp, kind.EndpointSlice, "kube-system", "a")
		time.Sleep(time.Second)
		require.Equal(t, []string{"ip6 daddr fd00::3 udp dport 81 accept"}, table.dnsRules())
	})
}

func TestPoliciesNeedNoEndpointSlices(t *testing.T) {
	forbidden := apierrors.NewForbidden(schema.GroupResource{Resource: "endpointslices"}, "", errors.New("no role allows it"))
	unserved := apierrors.NewNotFound(schema.GroupResource{Resource: "endpointslices"}, "")
	for _, err := range []error{forbidden, unserved, errors.New("connection refused")} {
		synctest.Test(t, func(t *testing.T) {
			cp, table := controllertest.New(t), &fakeTable{}
			pod := addPod(cp, "default", "db", "db", "one", 80, "10.0.0.2")
			cp.Apply(egressPolicy(usualEgress))
			cp.Apply(dnsSlice("a", "dns.keelson.dev", "10.0.1.2"))
			fault := cp.Faults.Inject(controllertest.Fault{Kind: kind.EndpointSlice.Kind(), Err: err})
			e, c := newEnforcer(Config{}, table.write), cp.Faults.Wrap(cp.Client)
			run(t, e, c)
			require.NoError(t, admit(t, e, pod, "10.0.0.2"))
			require.True(t, table.isolates("10.0.0.2"))
			require.Empty(t, table.dnsRules())

			_, explainErr := Explain(t.Context(), c, "default/db", "10.0.1.2", corev1.ProtocolUDP, 81)
			if isUnavailable(err) {
				require.NoError(t, explainErr)
				return
			}
			require.ErrorIs(t, explainErr, err)
			fault.Stop()
			time.Sleep(time.Minute)
			require.Len(t, table.dnsRules(), 1)
		})
	}
}
