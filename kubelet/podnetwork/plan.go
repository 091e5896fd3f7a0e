package podnetwork

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// plan is the desired state of a machine's network.
type plan struct {
	own    []netip.Prefix              // this node's pod CIDRs
	routes map[netip.Prefix]netip.Addr // other nodes' addresses, by pod CIDR

	address  netip.Addr     // this node's, whose interface gives pods their MTU
	unrouted []netip.Prefix // those of own that other nodes cannot route to, since this node has no address of their family
}

func (p plan) equal(o plan) bool {
	return slices.Equal(p.own, o.own) && maps.Equal(p.routes, o.routes) && p.address == o.address && slices.Equal(p.unrouted, o.unrouted)
}

// pods returns all pod CIDRs of a family, in order.
func (p plan) pods(v6 bool) []netip.Prefix {
	var out []netip.Prefix
	for _, r := range slices.Concat(p.own, slices.Collect(maps.Keys(p.routes))) {
		if r.Addr().Is6() == v6 {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}

// planFor returns the plan for one of the nodes. A CIDR whose node has no address of its family is unreachable.
func planFor(node string, nodes []*corev1.Node) plan {
	p := plan{routes: map[netip.Prefix]netip.Addr{}}
	for _, n := range nodes {
		for _, text := range n.Spec.PodCIDRs {
			r, err := netip.ParsePrefix(text)
			if err != nil {
				continue
			}
			via, ok := addressOf(n, r.Addr().Is6())
			if n.Name != node {
				if ok {
					p.routes[r.Masked()] = via
				}
				continue
			}
			p.own, p.address = append(p.own, r.Masked()), cmp.Or(p.address, via)
			if !ok && len(nodes) > 1 && len(n.Status.Addresses) > 0 {
				p.unrouted = append(p.unrouted, r.Masked())
			}
		}
	}
	return p
}

// addressOf returns a node's first InternalIP of a family.
func addressOf(n *corev1.Node, v6 bool) (netip.Addr, bool) {
	for _, a := range n.Status.Addresses {
		ip, err := netip.ParseAddr(a.Address)
		usable := err == nil && ip.Is6() == v6 && !ip.IsLoopback()
		if a.Type == corev1.NodeInternalIP && usable {
			return ip, true
		}
	}
	return netip.Addr{}, false
}

// Bridge is the name of the interface that a node's pods are attached to, for the PodInterface of a dataplane.
const Bridge = "keelson0"

// cni returns the CNI configuration that gives pods addresses from the given CIDRs, one of each family. Source: the CNI specification
// 1.0.0, and the documentation of the plugins.
func cni(ranges []netip.Prefix, mtu int) []byte {
	type object = map[string]any
	var subnets [][]object
	var routes []object
	for _, r := range ranges {
		subnets = append(subnets, []object{{"subnet": r.String()}})
		all := "0.0.0.0/0"
		if r.Addr().Is6() {
			all = "::/0"
		}
		routes = append(routes, object{"dst": all})
	}
	bridge := object{"type": "bridge", "bridge": Bridge, "isGateway": true, "hairpinMode": true, "ipam": object{"type": "host-local", "ranges": subnets, "routes": routes}}
	if mtu > 0 {
		bridge["mtu"] = mtu
	}
	data, _ := json.MarshalIndent(object{"cniVersion": "1.0.0", "name": "keelson", "plugins": []object{ // cannot fail
		bridge,
		{"type": "portmap", "capabilities": object{"portMappings": true}},
	}}, "", "  ")
	return append(data, '\n')
}
