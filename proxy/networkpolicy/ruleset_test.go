package networkpolicy

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// largeCluster has one pod, and a rule for it with n ports and n peers, of which one has n exceptions and more that overlap them.
func largeCluster(n int) cluster {
	var rule networkingv1.NetworkPolicyIngressRule
	except := []string{"10.0.0.0/23", "10.0.0.0/23", "10.0.1.7/32"}
	for i := range n {
		rule.Ports = append(rule.Ports, networkingv1.NetworkPolicyPort{Port: new(intstr.FromInt(i + 1))})
		rule.From = append(rule.From, networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: fmt.Sprintf("10.%d.0.0/16", i)}})
		except = append(except, fmt.Sprintf("10.0.%d.0/24", i))
	}
	rule.From[0].IPBlock.Except = except
	spec := networkingv1.NetworkPolicySpec{PolicyTypes: []direction{ingress}, Ingress: []networkingv1.NetworkPolicyIngressRule{rule}}
	return cluster{
		pods:     map[netip.Addr]*corev1.Pod{netip.MustParseAddr("10.0.0.2"): {}},
		policies: []*networkingv1.NetworkPolicy{{Spec: spec}},
	}
}

func TestPeersAndPortsDoNotMultiply(t *testing.T) {
	rules := 0
	for _, c := range render(largeCluster(200)).chains {
		rules += len(c.rules)
	}
	require.Less(t, rules, 420)
}
