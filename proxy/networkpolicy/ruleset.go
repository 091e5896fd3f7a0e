package networkpolicy

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// cluster is the state that a node's rules are derived from.
type cluster struct {
	node       string
	pods       map[netip.Addr]*corev1.Pod // without those that use hostNetwork
	namespaces map[string]labels.Set
	policies   []*networkingv1.NetworkPolicy // in a stable order
	dns        []dnsEndpoint
}

// ruleset is the content of the nftables table. For each direction, a base chain maps the address of an isolated local pod to a
// chain of its own, which jumps to the chains of its policies and then drops. A packet must pass both base chains.
type ruleset struct {
	sets   []set
	chains []chain // a chain comes after those that it jumps to

	isolated map[direction][]netip.Addr // of local pods, sorted; their links are closed, see linkChain
}

type set struct {
	name, keyType string
	elements      []element
}

// element belongs to a set, or to a verdict map if it has a verdict.
type element struct{ key, verdict string }

type chain struct {
	name  string
	base  bool
	rules []string
}

// family has the nftables names of an address family.
type family struct {
	match, keyType string
	bits           int
}

func families() []family { return []family{{"ip", "ipv4_addr", 32}, {"ip6", "ipv6_addr", 128}} }

func familyOf(address netip.Addr) family {
	if address.Is4() {
		return families()[0]
	}
	return families()[1]
}

// fieldsOf returns the header fields that hold the isolated pod's address and its peer's.
func fieldsOf(d direction) (own, peer string) {
	if d == ingress {
		return "daddr", "saddr"
	}
	return "saddr", "daddr"
}

// builder renders a cluster. No text from an object reaches a rule: names are numbered, and addresses and ports are parsed.
type builder struct {
	cluster
	ruleset
	addresses []netip.Addr // of all pods, sorted
	local     []netip.Addr // of this node's pods, sorted
}

// render returns a node's rules, which are empty if none of its pods is isolated.
func render(c cluster) ruleset {
	b := &builder{cluster: c, addresses: slices.SortedFunc(maps.Keys(c.pods), netip.Addr.Compare)}
	for _, address := range b.addresses {
		if c.pods[address].Spec.NodeName == c.node {
			b.local = append(b.local, address)
		}
	}
	b.addDirection(egress)
	b.addDirection(ingress)
	return b.ruleset
}

// addDirection adds the chains for one direction, or none if no local pod is isolated in it. See ruleset for their layout.
func (b *builder) addDirection(d direction) {
	name := strings.ToLower(string(d))

	// Policies only add permissions. So a policy's chain accepts or returns, and the pod's chain drops what none of them has accepted.
	jumps := map[netip.Addr][]string{}
	for _, policy := range b.policies {
		isolated := slices.DeleteFunc(slices.Clone(b.local), func(a netip.Addr) bool { return !isolates(policy, d, b.pods[a]) })
		if len(isolated) == 0 {
			continue
		}
		// A named port is resolved in the pod that receives the connection: any pod for egress, an isolated one for ingress.
		destinations := b.addresses
		if d == ingress {
			destinations = isolated
		}
		c := chain{name: fmt.Sprintf("%s-policy-%d", name, len(b.chains))}
		for _, r := range rulesOf(policy, d) {
			c.rules = append(c.rules, b.allow(r, d, policy.Namespace, destinations)...)
		}
		b.chains = append(b.chains, c)
		for _, address := range isolated {
			jumps[address] = append(jumps[address], "jump "+c.name)
		}
	}
	if len(jumps) == 0 {
		return
	}

	if b.isolated == nil {
		b.isolated = map[direction][]netip.Addr{}
	}
	b.isolated[d] = slices.SortedFunc(maps.Keys(jumps), netip.Addr.Compare)

	// Policies apply to new connections, so replies always pass. So does neighbor discovery, without which IPv6 would not work at all.
	own, peer := fieldsOf(d)
	base := chain{name: name, base: true, rules: []string{"ct state established,related accept"}}
	if d == ingress {
		base.rules = append(base.rules, "fib saddr type local accept") // from the node itself, such as probes
	}
	base.rules = append(base.rules, "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept")

	// A verdict map finds a pod's chain in one lookup. A pod that is not isolated has no entry, and its packets pass.
	for _, f := range families() {
		verdicts := set{name: name + "-" + f.match, keyType: f.keyType + " : verdict"}
		for _, address := range b.local {
			if len(jumps[address]) == 0 || address.BitLen() != f.bits {
				continue
			}
			hairpin := fmt.Sprintf("%s %s %s accept", f.match, peer, address) // to itself through a Service
			c := chain{name: fmt.Sprintf("%s-pod-%d", name, len(b.chains)), rules: slices.Concat([]string{hairpin}, jumps[address], []string{"counter drop"})}
			b.chains = append(b.chains, c)
			verdicts.elements = append(verdicts.elements, element{address.String(), "goto " + c.name})
		}
		if len(verdicts.elements) > 0 {
			b.sets = append(b.sets, verdicts)
			base.rules = append(base.rules, fmt.Sprintf("%s %s vmap @%s", f.match, own, verdicts.name))
		}
	}

	b.chains = append(b.chains, base)
}

// allow returns the nftables rules for a rule of a policy. Named ports are looked up in the pods at destinations.
func (b *builder) allow(r rule, d direction, namespace string, destinations []netip.Addr) []string {
	var rules []string
	for _, f := range families() {
		peers := b.peerMatches(r, d, namespace, f)
		if len(peers) == 0 {
			continue
		}
		for _, port := range b.portRules(b.portMatches(r, destinations, f), len(peers)) {
			for _, peer := range peers {
				rules = append(rules, peer+" "+port)
			}
		}
	}
	for _, e := range b.dns {
		if d == egress && selectsDNS(r, namespace, b.namespaces) && e.allowedBy(r.ports) {
			address, protocol := e.at.Addr(), strings.ToLower(string(e.protocol))
			rules = append(rules, fmt.Sprintf("%s daddr %s %s dport %d accept", familyOf(address).match, address, protocol, e.at.Port()))
		}
	}
	return rules
}

// portRules returns what follows the match of each peer. Several peers share a chain for several ports, so that the number of rules is
// their sum and not their product.
func (b *builder) portRules(matches []string, peers int) []string {
	rules := make([]string, len(matches))
	for i, match := range matches {
		rules[i] = strings.TrimSpace(match + " accept")
	}
	if peers == 1 || len(rules) <= 1 {
		return rules
	}
	c := chain{name: fmt.Sprint("ports-", len(b.chains)), rules: rules}
	b.chains = append(b.chains, c)
	return []string{"jump " + c.name}
}

// peerMatches returns alternative matches for the rule's peers in an address family.
func (b *builder) peerMatches(r rule, d direction, namespace string, f family) []string {
	if len(r.peers) == 0 {
		return []string{"meta nfproto " + strings.TrimSuffix(f.keyType, "_addr")}
	}
	_, field := fieldsOf(d)
	var matches []string
	var selectors []func(*corev1.Pod) bool
	for _, peer := range r.peers {
		if peer.IPBlock == nil {
			selectors = append(selectors, peerSelector(peer, namespace, b.namespaces))
		} else if cidr, except, ok := parseBlock(peer.IPBlock); ok && familyOf(cidr.Addr()) == f {
			match := fmt.Sprintf("%s %s %s", f.match, field, cidr)
			var excluded []string
			for _, e := range except {
				if familyOf(e.Addr()) == f {
					excluded = append(excluded, e.String())
				}
			}
			if len(excluded) > 0 { // as a set, since the kernel limits the expressions of a rule
				match += fmt.Sprintf(" %s %s != { %s }", f.match, field, strings.Join(excluded, ", "))
			}
			matches = append(matches, match)
		}
	}
	var selected []element
	for _, address := range b.addresses {
		if address.BitLen() == f.bits && slices.ContainsFunc(selectors, func(selects func(*corev1.Pod) bool) bool { return selects(b.pods[address]) }) {
			selected = append(selected, element{key: address.String()})
		}
	}
	if len(selected) > 0 {
		matches = append(matches, fmt.Sprintf("%s %s @%s", f.match, field, b.addSet(f.keyType, selected)))
	}
	return matches
}

// portMatches returns alternative matches for the rule's ports in an address family.
func (b *builder) portMatches(r rule, destinations []netip.Addr, f family) []string {
	if len(r.ports) == 0 {
		return []string{""}
	}
	protocols := map[corev1.Protocol]string{corev1.ProtocolTCP: "tcp", corev1.ProtocolUDP: "udp", corev1.ProtocolSCTP: "sctp"}
	var matches []string
	for _, port := range r.ports {
		protocol, ok := protocols[protocolOf(port)]
		switch {
		case !ok:
		case port.Port == nil:
			matches = append(matches, "meta l4proto "+protocol)
		case port.Port.Type == intstr.Int:
			if first, last := portRange(port); first == last {
				matches = append(matches, fmt.Sprintf("%s dport %d", protocol, first))
			} else {
				matches = append(matches, fmt.Sprintf("%s dport %d-%d", protocol, first, last))
			}
		default:
			var named []element
			for _, address := range destinations {
				if address.BitLen() != f.bits {
					continue
				}
				for _, number := range namedPorts(b.pods[address], port) {
					named = append(named, element{key: fmt.Sprintf("%s . %d", address, number)})
				}
			}
			if len(named) > 0 {
				matches = append(matches, fmt.Sprintf("%s daddr . %s dport @%s", f.match, protocol, b.addSet(f.keyType+" . inet_service", named)))
			}
		}
	}
	return matches
}

// addSet returns the name of a set with these elements. Rules with the same peers share one.
func (b *builder) addSet(keyType string, elements []element) string {
	for _, s := range b.sets {
		if s.keyType == keyType && slices.Equal(s.elements, elements) {
			return s.name
		}
	}
	name := fmt.Sprint("set-", len(b.sets))
	b.sets = append(b.sets, set{name, keyType, elements})
	return name
}
