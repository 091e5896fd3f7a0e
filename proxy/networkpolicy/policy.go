package networkpolicy

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	netutils "k8s.io/utils/net"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

type direction = networkingv1.PolicyType

const (
	ingress = networkingv1.PolicyTypeIngress
	egress  = networkingv1.PolicyTypeEgress
)

// rule is an ingress or egress rule. No peers means all peers, and no ports all ports.
type rule struct {
	peers []networkingv1.NetworkPolicyPeer
	ports []networkingv1.NetworkPolicyPort
}

func rulesOf(policy *networkingv1.NetworkPolicy, d direction) []rule {
	var rules []rule
	if d == ingress {
		for _, r := range policy.Spec.Ingress {
			rules = append(rules, rule{r.From, r.Ports})
		}
		return rules
	}
	for _, r := range policy.Spec.Egress {
		rules = append(rules, rule{r.To, r.Ports})
	}
	return rules
}

// isolates reports whether a policy restricts a pod's traffic in a direction.
func isolates(policy *networkingv1.NetworkPolicy, d direction, pod *corev1.Pod) bool {
	if policy.Namespace != pod.Namespace || !slices.Contains(policy.Spec.PolicyTypes, d) {
		return false
	}
	selector, err := metav1.LabelSelectorAsSelector(&policy.Spec.PodSelector)
	return err != nil || selector.Matches(labels.Set(pod.Labels)) // an invalid selector must not open pods
}

// peerSelector returns a function that reports whether a peer of a policy in a namespace selects a pod. namespaces has the
// labels of each known namespace.
func peerSelector(peer networkingv1.NetworkPolicyPeer, namespace string, namespaces map[string]labels.Set) func(*corev1.Pod) bool {
	pods, podErr := metav1.LabelSelectorAsSelector(cmp.Or(peer.PodSelector, &metav1.LabelSelector{}))
	spaces, spaceErr := metav1.LabelSelectorAsSelector(peer.NamespaceSelector)
	return func(pod *corev1.Pod) bool {
		selectsNothing := (peer.PodSelector == nil && peer.NamespaceSelector == nil) || podErr != nil || spaceErr != nil
		if selectsNothing || !pods.Matches(labels.Set(pod.Labels)) {
			return false
		}
		if peer.NamespaceSelector == nil {
			return pod.Namespace == namespace
		}
		set, known := namespaces[pod.Namespace]
		return spaces.Empty() || (known && spaces.Matches(set))
	}
}

// parseBlock returns an ipBlock's CIDR and exceptions. An invalid block matches nothing.
func parseBlock(block *networkingv1.IPBlock) (cidr netip.Prefix, except []netip.Prefix, ok bool) {
	if block == nil {
		return cidr, nil, false
	}
	var all []netip.Prefix
	for _, text := range append([]string{block.CIDR}, block.Except...) {
		_, network, err := netutils.ParseCIDRSloppy(text) // stored policies may have leading zeros
		if err != nil {
			return cidr, nil, false
		}
		prefix, err := netip.ParsePrefix(network.String())
		if err != nil {
			return cidr, nil, false
		}
		all = append(all, prefix)
	}
	return all[0], all[1:], true
}

func protocolOf(port networkingv1.NetworkPolicyPort) corev1.Protocol {
	if port.Protocol == nil {
		return corev1.ProtocolTCP
	}
	return *port.Protocol
}

// portRange returns the numbers that a numeric port stands for.
func portRange(port networkingv1.NetworkPolicyPort) (first, last int32) {
	if port.EndPort == nil {
		return port.Port.IntVal, port.Port.IntVal
	}
	return port.Port.IntVal, *port.EndPort
}

// namedPorts returns the numbers that a named port has in a pod.
func namedPorts(pod *corev1.Pod, port networkingv1.NetworkPolicyPort) []int32 {
	var numbers []int32
	for container := range podrules.LastingContainers(pod) {
		for _, p := range container.Ports {
			if p.Name == port.Port.StrVal && cmp.Or(p.Protocol, corev1.ProtocolTCP) == protocolOf(port) {
				numbers = append(numbers, p.ContainerPort)
			}
		}
	}
	return numbers
}

// addressesOf returns the addresses in a pod's status. A pod that has terminated has released them.
func addressesOf(pod *corev1.Pod) []netip.Addr {
	if controller.PodEnded(pod) {
		return nil
	}
	var addresses []netip.Addr
	for _, ip := range pod.Status.PodIPs {
		if address, ok := netip.AddrFromSlice(netutils.ParseIPSloppy(ip.IP)); ok {
			addresses = append(addresses, address.Unmap())
		}
	}
	return addresses
}

func labelsByName(namespaces []*corev1.Namespace) map[string]labels.Set {
	sets := make(map[string]labels.Set, len(namespaces))
	for _, n := range namespaces {
		sets[n.Name] = n.Labels
	}
	return sets
}
