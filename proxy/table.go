package proxy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// ServicePortName names one port of one Service. Port is empty when the Service's only port has no name.
type ServicePortName struct{ Namespace, Name, Port string }

// String is ns/name:port, without the colon when the port has no name.
func (n ServicePortName) String() string {
	s := n.Namespace + "/" + n.Name
	if n.Port != "" {
		s += ":" + n.Port
	}
	return s
}

// Compare orders names by namespace, name and port.
func (n ServicePortName) Compare(o ServicePortName) int {
	return cmp.Or(strings.Compare(n.Namespace, o.Namespace), strings.Compare(n.Name, o.Name), strings.Compare(n.Port, o.Port))
}

// Backend is one endpoint of a service port.
type Backend struct {
	Addr        netip.AddrPort
	Ready       bool // takes new connections
	Serving     bool // answers, though it may be terminating
	Terminating bool // its pod is being deleted
	Local       bool // it is on this node
}

// Rule says where connections to one service port in one address family go. Its slices can be in any order.
type Rule struct {
	Name     ServicePortName
	Protocol corev1.Protocol // TCP, UDP or SCTP; empty means TCP
	IPv6     bool            // which family the addresses are of

	ClusterIPs  []netip.AddrPort // connections to these go to one of Internal
	ExternalIPs []netip.AddrPort // external and load-balancer addresses: connections go to one of External
	Guarded     []netip.AddrPort // those of ExternalIPs that only clients in Sources get an answer from; see Admits
	Sources     []netip.Prefix   // the clients that may connect to Guarded
	NodePort    uint16           // 0 means none; connections to this port of the node go to one of External

	Affinity time.Duration // how long a client stays with its backend after its last new connection; 0 means no affinity

	Internal      []netip.AddrPort // backends for cluster IPs; empty refuses connections
	External      []netip.AddrPort // backends for the other addresses
	ExternalLocal bool             // External was restricted to this node: kernel dataplanes then keep the client's address

	// Backends is every endpoint that there is, chosen for new connections or not. A connection whose backend is still
	// listed may go on; one whose backend is not should be drained. Those of Internal and External count as listed.
	// It selects nothing: even a ready backend gets new connections only if it is in Internal or External.
	Backends []Backend
}

// Key identifies a rule in its table.
type Key struct {
	Name ServicePortName
	IPv6 bool
}

// Key is the rule's identity.
func (r *Rule) Key() Key { return Key{r.Name, r.IPv6} }

// Inside reports whether connections to the rule's other addresses that begin in the cluster go to Internal all the same:
// External is restricted to this node, and they did not come from outside.
func (r *Rule) Inside() bool { return r.ExternalLocal && len(r.Internal) > 0 }

// Drops reports whether a connection that finds nobody chosen is dropped: there are backends elsewhere, and the client shall
// try again, as its load balancer may send it to another node by then. Without any backend it is refused.
func (r *Rule) Drops() bool {
	return slices.ContainsFunc(r.Backends, func(b Backend) bool { return b.Ready || b.Serving && b.Terminating })
}

// Loopback reports whether who connects to the node port at 127.0.0.1 can be sent to a backend by the kernel: all that
// there are for the node itself have loopback addresses, as Linux lets packets from one go to no other.
func (r *Rule) Loopback() bool {
	chosen := r.External
	if r.Inside() {
		chosen = r.Internal
	}
	return len(chosen) > 0 && !slices.ContainsFunc(chosen, func(b netip.AddrPort) bool { return !b.Addr().IsLoopback() })
}

// VIPs lists the rule's addresses of both sorts, cluster IPs first.
func (r *Rule) VIPs() []netip.AddrPort { return slices.Concat(r.ClusterIPs, r.ExternalIPs) }

// Admits reports whether a client may connect to an address of the rule. Where it may not, a dataplane refuses or drops.
func (r *Rule) Admits(client netip.Addr, to netip.AddrPort) bool {
	return !slices.Contains(r.Guarded, to) || slices.ContainsFunc(r.Sources, func(p netip.Prefix) bool { return p.Contains(client) })
}

// Equal reports whether two rules have equal fields, with their slices in the same order.
func (r *Rule) Equal(o *Rule) bool {
	return r.Name == o.Name && r.Protocol == o.Protocol && r.IPv6 == o.IPv6 && r.NodePort == o.NodePort && r.Affinity == o.Affinity &&
		r.ExternalLocal == o.ExternalLocal && slices.Equal(r.ClusterIPs, o.ClusterIPs) && slices.Equal(r.ExternalIPs, o.ExternalIPs) &&
		slices.Equal(r.Guarded, o.Guarded) && slices.Equal(r.Sources, o.Sources) &&
		slices.Equal(r.Internal, o.Internal) && slices.Equal(r.External, o.External) && slices.Equal(r.Backends, o.Backends)
}

// String is the rule in one line, for logs and transcripts.
func (r *Rule) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", r.Name, r.Protocol)
	if len(r.ClusterIPs) > 0 {
		fmt.Fprintf(&b, " cluster %s", joined(r.ClusterIPs))
	}
	if len(r.ExternalIPs) > 0 {
		fmt.Fprintf(&b, " external %s", joined(r.ExternalIPs))
	}
	if len(r.Guarded) > 0 {
		fmt.Fprintf(&b, " of which %s only from %s", joined(r.Guarded), joined(r.Sources))
	}
	if r.NodePort != 0 {
		fmt.Fprintf(&b, " node port %d", r.NodePort)
	}
	if r.Affinity > 0 {
		fmt.Fprintf(&b, " affinity %s", r.Affinity)
	}
	fmt.Fprintf(&b, " -> %s", joined(r.Internal))
	if !slices.Equal(r.Internal, r.External) && (r.NodePort != 0 || len(r.ExternalIPs) > 0) {
		fmt.Fprintf(&b, "; from outside -> %s", joined(r.External))
	}
	return b.String()
}

func joined[T fmt.Stringer](addrs []T) string {
	if len(addrs) == 0 {
		return "none"
	}
	s := make([]string, len(addrs))
	for i, a := range addrs {
		s[i] = a.String()
	}
	return strings.Join(s, ",")
}

// Table is all rules. [BuildTable] and [Table.Normalize] sort them by name, IPv4 before IPv6, but a hand-made table can have any order.
// It is a value: whoever has one must not change what it refers to.
type Table struct{ Rules []Rule }

// Find returns the IPv4 rule of a service port, or its IPv6 rule when that is all there is.
func (t Table) Find(name ServicePortName) (Rule, bool) {
	if i, ok := t.search(name); ok && !t.Rules[i].IPv6 {
		return t.Rules[i], true
	}
	for _, key := range []Key{{name, false}, {name, true}} {
		for i := range t.Rules {
			if t.Rules[i].Key() == key {
				return t.Rules[i], true
			}
		}
	}
	return Rule{}, false
}

// search can miss a rule unless the table is sorted.
func (t Table) search(name ServicePortName) (int, bool) {
	return slices.BinarySearchFunc(t.Rules, name, func(r Rule, n ServicePortName) int { return r.Name.Compare(n) })
}

// has needs a sorted table.
func (t Table) has(name ServicePortName) bool {
	_, ok := t.search(name)
	return ok
}

// Equal reports whether two tables say the same, in any order.
func (t Table) Equal(o Table) bool {
	return equalRules(canonicalRules(t.Rules), canonicalRules(o.Rules))
}

func equalRules(a, b []Rule) bool {
	return slices.EqualFunc(a, b, func(a, b Rule) bool { return a.Equal(&b) })
}

// String is one line per rule.
func (t Table) String() string {
	var b strings.Builder
	for i := range t.Rules {
		b.WriteString(t.Rules[i].String())
		b.WriteByte('\n')
	}
	return b.String()
}

func compareRules(a, b Rule) int {
	if c := a.Name.Compare(b.Name); c != 0 || a.IPv6 == b.IPv6 {
		return c
	}
	if b.IPv6 {
		return -1
	}
	return 1
}

// Change is a rule that differs between two tables.
type Change struct{ Old, New Rule }

// Changes is the difference of two tables, each list in table order.
type Changes struct {
	Added   []Rule
	Removed []Rule
	Changed []Change
}

// Empty reports whether there is no difference.
func (c Changes) Empty() bool { return len(c.Added)+len(c.Removed)+len(c.Changed) == 0 }

// frees reports whether an address or a node port may have become free, for which another rule waits.
func (c Changes) frees() bool {
	return len(c.Removed) > 0 || slices.ContainsFunc(c.Changed, func(ch Change) bool {
		return ch.Old.NodePort != ch.New.NodePort || !slices.Equal(ch.Old.VIPs(), ch.New.VIPs())
	})
}

// Tables are the rules that the changes are about, as they were and as they are.
func (c Changes) Tables() (before, after Table) {
	before.Rules, after.Rules = slices.Clone(c.Removed), slices.Clone(c.Added)
	for _, ch := range c.Changed {
		before.Rules, after.Rules = append(before.Rules, ch.Old), append(after.Rules, ch.New)
	}
	slices.SortStableFunc(before.Rules, compareRules)
	slices.SortStableFunc(after.Rules, compareRules)
	return before, after
}

// Diff says what turns one table into another. The order of rules and addresses does not matter. Invalid rules are part of the changes,
// for the dataplane to report.
func Diff(from, to Table) Changes {
	var c Changes
	before, after := canonicalRules(from.Rules), canonicalRules(to.Rules)
	for len(before) > 0 || len(after) > 0 {
		next := before
		if len(before) == 0 || len(after) > 0 && compareRules(after[0], before[0]) < 0 {
			next = after
		}
		old, now := leading(before, next[0].Key()), leading(after, next[0].Key())
		before, after = before[len(old):], after[len(now):]
		switch {
		case equalRules(old, now):
		case len(old) == 1 && len(now) == 1:
			c.Changed = append(c.Changed, Change{old[0], now[0]})
		default: // rules that share a key stay together, so that the dataplane can compare them
			c.Removed, c.Added = append(c.Removed, old...), append(c.Added, now...)
		}
	}
	return c
}

// leading returns the rules with a key at the start of a list.
func leading(rules []Rule, key Key) []Rule {
	n := 0
	for n < len(rules) && rules[n].Key() == key {
		n++
	}
	return rules[:n]
}
