package proxy

import (
	"maps"
	"net"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Flow is a UDP flow in the kernel's connection tracking table: the address that a client sends datagrams to, and the
// backend that receives them.
type Flow struct{ To, Backend netip.AddrPort }

// Flows determines which UDP flows a kernel dataplane must delete after a rule change. Unlike a TCP connection, a UDP
// flow is never closed: a client that keeps sending from the same port keeps reaching the same backend, even after that
// backend has been removed. The zero value is ready to use.
type Flows struct{ rules map[Key]Rule }

// Apply is like [Flows.Update], but takes a complete table.
func (f *Flows) Apply(t Table) (stale func(Flow) bool) {
	before := Table{Rules: slices.SortedFunc(maps.Values(f.rules), compareRules)}
	var after Table
	for _, r := range t.Rules {
		if r.Protocol == corev1.ProtocolUDP {
			after.Rules = append(after.Rules, r)
		}
	}
	return f.Update(Diff(before, after))
}

// Update records the changes and returns a function that reports whether they made a flow stale. A flow is stale if its
// backend is no longer serving, or if it bypasses a Service that was created after the flow began. Update returns nil
// if no flow can be stale.
func (f *Flows) Update(c Changes) (stale func(Flow) bool) {
	if f.rules == nil {
		f.rules = map[Key]Rule{}
	}

	// These map each address and node port that the changes touch to its rule, or to nil if it no longer has one. Only flows to those
	// can have become stale. The result does not read f, so a later Update does not affect it.
	type port struct {
		number uint16
		v6     bool
	}
	vips, ports := map[netip.AddrPort]*Rule{}, map[port]*Rule{}
	note := func(rules []Rule, now bool) {
		for i := range rules {
			r := &rules[i]
			if r.Protocol != corev1.ProtocolUDP {
				continue
			}
			to := r
			if now {
				f.rules[r.Key()] = *r
			} else {
				delete(f.rules, r.Key())
				to = nil
			}
			for _, vip := range r.VIPs() {
				vips[vip] = to
			}
			if r.NodePort != 0 {
				ports[port{r.NodePort, r.IPv6}] = to
			}
		}
	}

	// Old rules come first, so that an address that is still in use, even by another rule, ends up with its new rule.
	before, after := c.Tables()
	note(before.Rules, false)
	note(after.Rules, true)
	if len(vips) == 0 && len(ports) == 0 {
		return nil
	}

	// A node port applies only to this machine's addresses. A flow to the same port of another host is not the proxy's.
	var node map[netip.Addr]bool
	if len(ports) > 0 {
		node = nodeAddrs()
	}

	return func(flow Flow) bool {
		r, known := vips[flow.To]
		if !known && node[flow.To.Addr()] {
			r, known = ports[port{flow.To.Port(), flow.To.Addr().Is6()}]
		}
		switch {
		case !known:
			return false
		case r == nil: // the Service is gone: a flow that never went to a backend is not the proxy's
			return flow.Backend != flow.To
		}
		// This includes a flow that began before the Service existed: it was never translated, so its backend is the Service's own address.
		return !slices.ContainsFunc(r.Backends, func(b Backend) bool { return b.Serving && b.Addr == flow.Backend })
	}
}

// nodeAddrs returns the addresses of this machine.
func nodeAddrs() map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	addrs, _ := net.InterfaceAddrs() // on error, flows to node ports are left to time out
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out[p.Addr().Unmap()] = true
		}
	}
	return out
}
