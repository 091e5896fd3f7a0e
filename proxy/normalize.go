package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Normalize returns the table in the form that [BuildTable] produces, without changing t. The dataplanes of this module call it on
// whatever they are given, and so should any other that accepts hand-made tables.
//
// It sorts rules and addresses, removes repeated addresses, turns IPv4-mapped addresses into IPv4, defaults Protocol to TCP, and lists
// all of Internal and External as serving in Backends.
//
// The error joins a [*RuleError] for each mistake, and the table has all that is still usable. An invalid address is left out of its
// rule. Other mistakes leave out the rule. Rules with one [Key] and Protocol must agree on their backends, Affinity and Sources.
func (t Table) Normalize() (Table, error) {
	rules := canonicalRules(t.Rules)
	valid := rules[:0]
	var errs []error
	first := 0 // valid[first:] has the rules with the current key
	for i := range rules {
		r := &rules[i]
		err := r.validate()
		if first < len(valid) && valid[first].Key() != r.Key() {
			first = len(valid)
		}
		if slices.ContainsFunc(valid[first:], r.conflicts) {
			err = errors.New("an earlier rule has the same name and protocol, but other backends, Affinity or Sources: rename one")
		}
		if err == nil {
			err = r.dropInvalidAddresses()
			valid = append(valid, *r)
		}
		if err != nil {
			errs = append(errs, &RuleError{Rule: r.Name, Err: err})
		}
	}
	return Table{Rules: valid}, errors.Join(errs...)
}

// canonicalRules returns a sorted copy in which equivalent rules are equal. It keeps invalid rules.
func canonicalRules(rules []Rule) []Rule {
	rules = slices.Clone(rules)
	slices.SortStableFunc(rules, compareRules)
	for i := range rules {
		r := &rules[i]
		r.Protocol = cmp.Or(r.Protocol, corev1.ProtocolTCP)
		for _, list := range []*[]netip.AddrPort{&r.ClusterIPs, &r.ExternalIPs, &r.Guarded, &r.Internal, &r.External} {
			*list = canonicalAddresses(*list)
		}
		r.Sources = widestPrefixes(r.Sources)
		r.Backends = withServing(canonicalBackends(r.Backends), r.Internal)
		r.Backends = withServing(r.Backends, r.External)
	}
	return rules
}

// isCanonical reports whether the addresses of a list ascend, and none is IPv4-mapped. Such a list need not be copied.
func isCanonical[T any](list []T, addr func(T) netip.AddrPort) bool {
	for i, item := range list {
		if a := addr(item); a.Addr().Is4In6() || (i > 0 && addr(list[i-1]).Compare(a) >= 0) {
			return false
		}
	}
	return true
}

func unmapped(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }

func canonicalAddresses(list []netip.AddrPort) []netip.AddrPort {
	if isCanonical(list, func(a netip.AddrPort) netip.AddrPort { return a }) {
		return list
	}
	list = slices.Clone(list)
	for i, a := range list {
		list[i] = unmapped(a)
	}
	slices.SortFunc(list, netip.AddrPort.Compare)
	return slices.Compact(list)
}

// canonicalBackends keeps, of the entries for one address, the one that serves most.
func canonicalBackends(list []Backend) []Backend {
	if isCanonical(list, func(b Backend) netip.AddrPort { return b.Addr }) {
		return list
	}
	list = slices.Clone(list)
	for i, b := range list {
		list[i].Addr = unmapped(b.Addr)
	}
	slices.SortStableFunc(list, func(a, b Backend) int { return cmp.Or(a.Addr.Compare(b.Addr), rank(b)-rank(a)) })
	return slices.CompactFunc(list, func(a, b Backend) bool { return a.Addr == b.Addr })
}

// withServing returns canonical backends in which every chosen address serves. Otherwise a dataplane would drain its connections.
func withServing(backends []Backend, chosen []netip.AddrPort) []Backend {
	var added []Backend
	for _, addr := range chosen {
		i, listed := slices.BinarySearchFunc(backends, addr, func(b Backend, a netip.AddrPort) int { return b.Addr.Compare(a) })
		if !listed {
			added = append(added, Backend{Addr: addr, Ready: true, Serving: true})
		} else if b := backends[i]; !b.Serving {
			b.Serving = true
			added = append(added, b)
		}
	}
	if len(added) == 0 {
		return backends
	}
	return canonicalBackends(append(added, backends...))
}

// widestPrefixes returns the prefixes that are within no other, masked and sorted.
func widestPrefixes(prefixes []netip.Prefix) (widest []netip.Prefix) {
	prefixes = slices.Clone(prefixes)
	for i, p := range prefixes {
		prefixes[i] = p.Masked()
	}
	// Of two prefixes with the same address the wider comes first, so a nested prefix follows the one that contains it.
	slices.SortFunc(prefixes, func(a, b netip.Prefix) int { return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits()) })
	for _, p := range prefixes {
		if n := len(widest); n == 0 || !widest[n-1].Overlaps(p) {
			widest = append(widest, p)
		}
	}
	return widest
}

func (r *Rule) hasExternal() bool { return len(r.ExternalIPs) > 0 || r.NodePort != 0 }

// conflicts reports whether two canonical rules treat one kind of address differently. A dataplane keeps that state once
// for each key and protocol.
func (r *Rule) conflicts(o Rule) bool {
	if r.Protocol != o.Protocol {
		return false
	}
	internal, external := len(r.ClusterIPs) > 0 && len(o.ClusterIPs) > 0, r.hasExternal() && o.hasExternal()
	return (internal && !slices.Equal(r.Internal, o.Internal)) ||
		(external && (!slices.Equal(r.External, o.External) || r.ExternalLocal != o.ExternalLocal)) ||
		((internal || external) && r.Affinity != o.Affinity) ||
		(len(r.Guarded) > 0 && len(o.Guarded) > 0 && !slices.Equal(r.Sources, o.Sources))
}

// validate returns a mistake that makes a whole canonical rule unusable.
func (r *Rule) validate() error {
	internal, external := len(r.ClusterIPs) > 0, r.hasExternal()
	onlyInternalBackends := len(r.Internal) > 0 && len(r.External) == 0
	switch {
	case r.Protocol != corev1.ProtocolTCP && r.Protocol != corev1.ProtocolUDP && r.Protocol != corev1.ProtocolSCTP:
		return fmt.Errorf("protocol %q is not supported, only TCP, UDP and SCTP are", r.Protocol)
	case !internal && !external:
		return errors.New("it has no address: set ClusterIPs, ExternalIPs or NodePort")
	case !internal && onlyInternalBackends && !r.ExternalLocal:
		return errors.New("no address leads to Internal: put the backends of ExternalIPs and NodePort in External")
	case !external && len(r.External) > 0 && len(r.Internal) == 0:
		return errors.New("no address leads to External: put the backends of ClusterIPs in Internal")
	case r.Affinity < 0:
		return fmt.Errorf("its Affinity is %s: want a positive duration, or 0 for none", r.Affinity)
	case slices.Contains(r.Sources, netip.Prefix{}):
		return errors.New("one of its Sources is invalid: want a CIDR such as 192.0.2.0/24")
	case len(r.Sources) > 0 && len(r.Guarded) == 0:
		return errors.New("its Sources restrict no address: list the ExternalIPs that they apply to in Guarded")
	}
	for _, a := range r.Guarded {
		if !slices.Contains(r.ExternalIPs, a) {
			return fmt.Errorf("%s is in Guarded, so it must also be in ExternalIPs", a)
		}
	}
	return nil
}

// dropInvalidAddresses replaces the lists that have such addresses, and reports the first.
func (r *Rule) dropInvalidAddresses() (first error) {
	invalid := func(field string, a netip.AddrPort) bool {
		bad := !a.IsValid() || a.Port() == 0
		if bad && first == nil {
			first = fmt.Errorf("%s has %q: want an IP address and a port other than 0", field, a)
		}
		return bad
	}
	valid := func(field string, list []netip.AddrPort) []netip.AddrPort {
		return without(list, func(a netip.AddrPort) bool { return invalid(field, a) })
	}
	r.ClusterIPs = valid("ClusterIPs", r.ClusterIPs)
	r.ExternalIPs = valid("ExternalIPs", r.ExternalIPs)
	r.Guarded = valid("Guarded", r.Guarded)
	r.Internal = valid("Internal", r.Internal)
	r.External = valid("External", r.External)
	r.Backends = without(r.Backends, func(b Backend) bool { return invalid("Backends", b.Addr) })
	return first
}

// without is slices.DeleteFunc for a list that is shared.
func without[T any](list []T, drop func(T) bool) []T {
	if !slices.ContainsFunc(list, drop) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), drop)
}
