package machine

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/proxy"
)

// Normalize is Table.Normalize for a kernel dataplane. It also leaves out the rules that only a proxy in user space can serve. They would
// match no packet, or fail the transaction of all rules.
func Normalize(t proxy.Table) (proxy.Table, error) {
	t, err := t.Normalize()
	errs := []error{err}
	valid := t.Rules[:0]
	var first proxy.Rule // of those with the current key
	for _, r := range t.Rules {
		if err := validate(&r); err != nil {
			errs = append(errs, &proxy.RuleError{Rule: r.Name, Err: err})
			continue
		}
		if r.Affinity > 0 {
			r.Affinity = max(r.Affinity, time.Second) // the kernel is given whole seconds
		}
		if len(valid) == 0 || r.Key() != first.Key() {
			first = r
		} else if r.Protocol != first.Protocol { // a chain is named after its rule, and serves one protocol
			r.Name.Port += " (" + string(r.Protocol) + ")"
		}
		valid = append(valid, r)
	}
	return proxy.Table{Rules: valid}, errors.Join(errs...)
}

// Tables returns the normalized tables of the changes, and the mistakes in the new one.
func Tables(c proxy.Changes) (before, after proxy.Table, invalid error) {
	before, after = c.Tables()
	before, _ = Normalize(before) // its mistakes were reported when it was new
	after, invalid = Normalize(after)
	return before, after, invalid
}

func validate(r *proxy.Rule) error {
	if strings.Contains(r.Name.Namespace, "/") || strings.Contains(r.Name.Name, ":") { // chains are named after Name.String
		return errors.New(`its name is ambiguous: want no "/" in Namespace and no ":" in Name`)
	}
	if slices.ContainsFunc(r.ClusterIPs, func(a netip.AddrPort) bool { return a.Addr().IsUnspecified() }) {
		return errors.New("one of its ClusterIPs is a wildcard: use NodePort to serve every address of the machine")
	}
	var addrs []netip.Addr
	for _, a := range r.VIPs() {
		addrs = append(addrs, a.Addr())
	}
	for _, b := range r.Backends {
		addrs = append(addrs, b.Addr.Addr())
	}
	for _, p := range r.Sources {
		addrs = append(addrs, p.Addr())
	}
	for _, a := range addrs {
		switch {
		case a.Is6() != r.IPv6:
			return fmt.Errorf("it has the address %s, but IPv6 is %t: the kernel needs one rule for each address family", a, r.IPv6)
		case a.Zone() != "":
			return fmt.Errorf("it has the address %s: want one without a zone", a)
		}
	}
	return nil
}
