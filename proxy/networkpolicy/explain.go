package networkpolicy

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Explanation describes the NetworkPolicies' decision on a connection, which must be allowed both out of its source and into its
// destination.
type Explanation struct {
	Allowed         bool
	Egress, Ingress string // the reason for each side, as a sentence
}

// String returns the decision and its reasons, one per line.
func (e Explanation) String() string {
	verdict := "denied"
	if e.Allowed {
		verdict = "allowed"
	}
	return verdict + "\negress: " + e.Egress + "\ningress: " + e.Ingress
}

// Explain reports why a connection is allowed or denied. from and to are each a pod, as NAMESPACE/NAME, or an IP address. For a Service,
// name one of its pods and the target port. Explain reads the API only: it does not check that nodes enforce policies.
// It recognizes Keelson's DNS server, by a control plane's address, only if the client may list the EndpointSlices of kube-system.
func Explain(ctx context.Context, c client.Client, from, to string, protocol corev1.Protocol, port int32) (Explanation, error) {
	if !slices.Contains([]corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP}, protocol) || port < 1 || port > 65535 {
		return Explanation{}, fmt.Errorf("networkpolicy: port %d/%s: want 1 to 65535, and TCP, UDP or SCTP", port, protocol)
	}
	conn, err := resolve(ctx, c, from, to)
	if err != nil {
		return Explanation{}, fmt.Errorf("networkpolicy: %w", err)
	}
	conn.protocol, conn.port = protocol, port
	if conn.dns, err = findDNSEndpoint(ctx, c, netip.AddrPortFrom(conn.to.address, uint16(port)), protocol); err != nil {
		return Explanation{}, fmt.Errorf("networkpolicy: %w", err)
	}
	out, whyOut := conn.judge(egress, conn.from, conn.to)
	in, whyIn := conn.judge(ingress, conn.to, conn.from)
	return Explanation{out && in, whyOut, whyIn}, nil
}

type connection struct {
	from, to   endpoint
	protocol   corev1.Protocol
	port       int32
	namespaces map[string]labels.Set
	dns        *dnsEndpoint // nil unless it goes to a port of Keelson's DNS server
}

type endpoint struct {
	name      string
	pod       *corev1.Pod // nil outside the pod network, as with hostNetwork
	node      string      // of a pod with hostNetwork
	addresses []netip.Addr
	address   netip.Addr // the one that the connection uses
	policies  []*networkingv1.NetworkPolicy
}

func resolve(ctx context.Context, c client.Client, from, to string) (*connection, error) {
	source, err := findEndpoint(ctx, c, from)
	if err != nil {
		return nil, err
	}
	destination, err := findEndpoint(ctx, c, to)
	if err != nil {
		return nil, err
	}
	namespaces, err := client.For(c, kind.Namespace).List(ctx)
	if err != nil {
		return nil, err
	}
	for _, destination.address = range destination.addresses {
		for _, source.address = range source.addresses {
			if source.address.Is4() == destination.address.Is4() {
				return &connection{from: source, to: destination, namespaces: labelsByName(namespaces.Items)}, nil
			}
		}
	}
	return nil, fmt.Errorf("%s has the addresses %v and %s has %v: want running pods with addresses of one family", from, source.addresses, to, destination.addresses)
}

func findEndpoint(ctx context.Context, c client.Client, name string) (endpoint, error) {
	e, pods := endpoint{name: name}, client.For(c, kind.Pod)
	if address, err := netip.ParseAddr(name); err == nil {
		all, err := pods.List(ctx)
		if err != nil {
			return e, err
		}
		e.addresses = []netip.Addr{address.Unmap()}
		if i := slices.IndexFunc(all.Items, func(p *corev1.Pod) bool { return slices.Contains(ownAddresses(p), e.addresses[0]) }); i >= 0 {
			e.pod = all.Items[i]
		}
	} else if namespace, podName, ok := strings.Cut(name, "/"); !ok || namespace == "" || podName == "" {
		return e, fmt.Errorf("%q: want a pod as NAMESPACE/NAME, or an IP address", name)
	} else if e.pod, err = pods.Get(ctx, namespace, podName); err != nil {
		return e, err
	} else if e.addresses = addressesOf(e.pod); e.pod.Spec.HostNetwork {
		e.name, e.node, e.pod = name+" (hostNetwork)", e.pod.Spec.NodeName, nil
	}
	if e.pod == nil {
		return e, nil
	}
	e.name = e.pod.Namespace + "/" + e.pod.Name
	policies, err := client.For(c, kind.NetworkPolicy).List(ctx, client.InNamespace(e.pod.Namespace))
	e.policies = policies.Items
	return e, err
}

// judge applies the policies of one end of the connection.
func (c *connection) judge(d direction, own, peer endpoint) (allowed bool, why string) {
	word := strings.ToLower(string(d))
	switch {
	case own.pod == nil:
		return true, own.name + " is not in the pod network, so no policy applies"
	case own.address == peer.address:
		return true, "a pod can always reach itself"
	case (peer.node != "" && peer.node == own.pod.Spec.NodeName) ||
		slices.Contains(own.pod.Status.HostIPs, corev1.HostIP{IP: peer.address.String()}):
		return true, fmt.Sprintf("traffic between %s and its own node is always allowed", own.name)
	}
	var reasons []string
	for _, policy := range own.policies {
		if !isolates(policy, d, own.pod) {
			continue
		}
		rules := rulesOf(policy, d)
		if len(rules) == 0 {
			reasons = append(reasons, fmt.Sprintf("policy %s has no %s rules", policy.Name, word))
		}
		for i, r := range rules {
			where := fmt.Sprintf("spec.%s[%d] of policy %s", word, i, policy.Name)
			toDNS := d == egress && c.dns != nil && selectsDNS(r, policy.Namespace, c.namespaces)
			switch {
			case toDNS && c.dns.allowedBy(r.ports):
				return true, where + " allows it"
			case !toDNS && !c.matchesPeer(r, policy.Namespace, peer):
				reasons = append(reasons, fmt.Sprintf("%s does not match %s", where, peer.name))
			case !c.matchesPort(r):
				reasons = append(reasons, fmt.Sprintf("%s matches %s, but not port %d/%s", where, peer.name, c.port, c.protocol))
			default:
				return true, where + " allows it"
			}
		}
	}
	if len(reasons) == 0 {
		return true, fmt.Sprintf("no policy isolates %s for %s", own.name, word)
	}
	return false, fmt.Sprintf("%s is isolated: %s", own.name, strings.Join(reasons, "; "))
}

func (c *connection) matchesPeer(r rule, namespace string, e endpoint) bool {
	return len(r.peers) == 0 || slices.ContainsFunc(r.peers, func(peer networkingv1.NetworkPolicyPeer) bool {
		if cidr, except, ok := parseBlock(peer.IPBlock); ok {
			return cidr.Contains(e.address) && !slices.ContainsFunc(except, func(p netip.Prefix) bool { return p.Contains(e.address) })
		}
		return e.pod != nil && peerSelector(peer, namespace, c.namespaces)(e.pod)
	})
}

func (c *connection) matchesPort(r rule) bool {
	return len(r.ports) == 0 || slices.ContainsFunc(r.ports, func(port networkingv1.NetworkPolicyPort) bool {
		switch {
		case protocolOf(port) != c.protocol:
			return false
		case port.Port == nil:
			return true
		case port.Port.Type == intstr.String:
			return c.to.pod != nil && slices.Contains(namedPorts(c.to.pod, port), c.port)
		}
		first, last := portRange(port)
		return first <= c.port && c.port <= last
	})
}
