package networkpolicy

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// link is a network interface of the node, such as the bridge of its pods.
type link struct {
	name    string
	subnets []netip.Prefix
}

// listLinks returns the interfaces of the current network namespace.
func listLinks() ([]link, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var links []link
	for _, i := range interfaces {
		addresses, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		l := link{name: i.Name}
		for _, address := range addresses {
			if subnet, err := netip.ParsePrefix(address.String()); err == nil {
				l.subnets = append(l.subnets, subnet)
			}
		}
		links = append(links, l)
	}
	return links, nil
}

func (l *link) has(pod netip.Addr) bool {
	return slices.ContainsFunc(l.subnets, func(subnet netip.Prefix) bool { return subnet.Contains(pod) })
}

// linkChain returns a base chain for the traffic by which pods on one link reach each other without the addresses in their status: the
// kernel gives each pod an IPv6 link-local address, even in an IPv4 cluster, and a server that listens on all addresses also receives
// broadcasts and multicasts. Such packets cannot be attributed to a pod, so they are dropped on every link that has an isolated pod.
// The node's own packets pass, and those to the node do not reach this hook.
func linkChain(isolated map[direction][]netip.Addr, links []link) chain {
	c := chain{name: "link", base: true, rules: []string{
		"icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-query, mld-listener-report, mld2-listener-report } accept",
	}}
	for _, l := range links {
		var matches []string
		if slices.ContainsFunc(isolated[ingress], l.has) {
			matches = append(matches, "meta pkttype { broadcast, multicast }")
		}
		if len(matches) > 0 || slices.ContainsFunc(isolated[egress], l.has) {
			matches = append(matches, "ip6 saddr fe80::/10", "ip6 daddr fe80::/10")
		}
		for _, match := range matches {
			// The first lookup finds the node's addresses on other interfaces, and the second its link-local one.
			c.rules = append(c.rules, fmt.Sprintf("oifname %q %s fib saddr type != local fib saddr . oif type != local counter drop", l.name, match))
		}
	}
	return c
}
