package iptables

import (
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/proxy"
)

// The chains that are there whatever the Services.
const (
	prefix           = "KLN-"
	chainServices    = prefix + "SERVICES"
	chainNodePorts   = prefix + "NODEPORTS"
	chainMark        = prefix + "MARK"
	chainPostrouting = prefix + "POSTROUTING"
	chainOutside     = prefix + "OUTSIDE" // marks what does not come from a pod; there is none without pods' addresses
	chainReject      = prefix + "REJECT"
	chainForward     = prefix + "FORWARD"

	mark = "0x4000/0x4000" // what leaves with this node's address
)

// jump is a rule in one of the kernel's own chains.
type jump struct{ table, chain, to string }

func jumps() []jump {
	return []jump{
		{"nat", "PREROUTING", chainServices}, {"nat", "OUTPUT", chainServices}, {"nat", "POSTROUTING", chainPostrouting},
		{"filter", "FORWARD", chainForward}, // behind the next one to FORWARD, which gets its place
		{"filter", "INPUT", chainReject}, {"filter", "FORWARD", chainReject}, {"filter", "OUTPUT", chainReject},
	}
}

// ruleset is what iptables shall hold for one family.
type ruleset struct {
	chains []string            // of table nat, in the order made
	nat    map[string][]string // rules by chain
	reject []string
	errs   []error
	taken  map[string]proxy.Key // by what packets are matched
	pods   []string             // alternative matches for packets from pods
}

// sets are the chains whose rules each stand for themselves, so that one may come or go alone.
func sets() []string { return []string{chainServices, chainNodePorts} }

// render is the ruleset of one family for a table. It is pure.
func render(t proxy.Table, v6 bool, cfg *Config) *ruleset {
	rs := &ruleset{nat: map[string][]string{}, taken: map[string]proxy.Key{}}
	if cfg.PodInterface != "" {
		rs.pods = append(rs.pods, "-i "+cfg.PodInterface)
	}
	for _, p := range cfg.PodCIDRs {
		if p.Addr().Is6() == v6 {
			rs.pods = append(rs.pods, "-s "+p.Masked().String())
		}
	}
	for _, c := range []string{chainServices, chainNodePorts, chainMark, chainPostrouting} {
		rs.add(c)
	}
	rs.add(chainMark, "-j MARK --set-xmark "+mark)
	rs.add(chainPostrouting,
		"-m mark ! --mark "+mark+" -j RETURN",
		"-o lo -j RETURN", // comes back as it goes; and there is no address there to leave with
		"-j MARK --set-xmark 0x0/0x4000",
		"-j MASQUERADE")
	for _, p := range rs.pods {
		rs.add(chainOutside, p+" -j RETURN")
	}
	if len(rs.pods) > 0 {
		rs.add(chainOutside, "-j "+chainMark)
	}
	for i := range t.Rules {
		if r := &t.Rules[i]; r.IPv6 == v6 {
			rs.rule(r)
		}
	}
	rs.add(chainServices, "-m addrtype --dst-type LOCAL -j "+chainNodePorts)
	return rs
}

func (rs *ruleset) add(chain string, rules ...string) {
	if _, ok := rs.nat[chain]; !ok {
		rs.chains = append(rs.chains, chain)
	}
	rs.nat[chain] = append(rs.nat[chain], rules...)
}

func (rs *ruleset) fail(r *proxy.Rule, format string, args ...any) {
	rs.errs = append(rs.errs, &proxy.RuleError{Rule: r.Name, Err: fmt.Errorf(format, args...)})
}

func (rs *ruleset) rule(r *proxy.Rule) {
	proto := strings.ToLower(string(r.Protocol))
	dport := func(port uint16) string { return fmt.Sprintf("-p %s -m %s --dport %d", proto, proto, port) }
	lead := func(chain, match string, chosen []netip.AddrPort, external, guarded bool) {
		if _, taken := rs.taken[match]; taken {
			rs.fail(r, "%s belongs to another service port already", match)
			return
		}
		rs.taken[match] = r.Key()
		rest := "REJECT"
		if r.Drops() {
			rest = "DROP" // a load balancer tries another node
		}
		if len(chosen) > 0 || external && r.Inside() {
			to, from := rs.service(r, proto, chosen, external), []string{""}
			if guarded {
				from = nil
				for _, p := range r.Sources {
					from = append(from, "-s "+p.String()+" ")
				}
			}
			for _, f := range from {
				rs.add(chain, f+match+" -j "+to)
			}
			if len(chosen) > 0 && !guarded {
				return
			}
			rest = "DROP"
		}
		// Table nat cannot reject. A connection that it has accepted has an endpoint as its destination by now. If that is on the host's
		// network, it can still match a node port or an external IP.
		if chain == chainNodePorts {
			match = "-m addrtype --dst-type LOCAL " + match
		}
		if external {
			match = "-m conntrack ! --ctstate DNAT " + match
		}
		rs.reject = append(rs.reject, "-m conntrack --ctstate NEW "+match+" -j "+rest)
	}
	for _, a := range r.ClusterIPs {
		lead(chainServices, "-d "+host(a.Addr())+" "+dport(a.Port()), r.Internal, false, false)
	}
	for _, a := range r.ExternalIPs {
		lead(chainServices, "-d "+host(a.Addr())+" "+dport(a.Port()), r.External, true, slices.Contains(r.Guarded, a))
	}
	if r.NodePort != 0 {
		not := "! -d " + loopback(r.IPv6) + " " // Linux would not send it on, and a program of the node may have the port there
		if r.Loopback() {
			not = ""
		}
		lead(chainNodePorts, not+dport(r.NodePort), r.External, true, false)
	}
}

// service makes the chain that chooses a backend, and returns its name.
func (rs *ruleset) service(r *proxy.Rule, proto string, chosen []netip.AddrPort, external bool) string {
	name := prefix + "SVC-" + hash(r, "")
	if external {
		name = prefix + "EXT-" + hash(r, "")
	}
	if _, ok := rs.nat[name]; ok {
		return name
	}
	rs.add(name)
	switch {
	case external && r.Inside():
		inside := rs.service(r, proto, r.Internal, false)
		for _, p := range rs.pods {
			rs.add(name, p+" -j "+inside)
		}
		rs.add(name, "-m addrtype --src-type LOCAL -j "+chainMark, "-m addrtype --src-type LOCAL -j "+inside)
	case external && !r.ExternalLocal:
		rs.add(name, "-j "+chainMark)
	case !external && len(rs.pods) > 0:
		rs.add(name, "-j "+chainOutside)
	}
	backends := make([]string, len(chosen))
	for i, b := range chosen {
		backends[i] = rs.backend(r, proto, b)
		if seconds := int64(r.Affinity / time.Second); seconds > 0 {
			rs.add(name, fmt.Sprintf("-m recent --name %s --rcheck --seconds %d --reap --rsource -j %s", backends[i], seconds, backends[i]))
		}
	}
	for i, b := range backends {
		if rest := len(backends) - i; rest > 1 {
			rs.add(name, fmt.Sprintf("-m statistic --mode random --probability %.10f -j %s", 1/float64(rest), b))
		} else {
			rs.add(name, "-j "+b)
		}
	}
	return name
}

// backend makes the chain that sends to one backend.
func (rs *ruleset) backend(r *proxy.Rule, proto string, b netip.AddrPort) string {
	name := prefix + "EP-" + hash(r, b.String())
	if _, ok := rs.nat[name]; ok {
		return name
	}
	rs.add(name, "-s "+host(b.Addr())+" -j "+chainMark)
	if r.Affinity >= time.Second {
		rs.add(name, "-m recent --name "+name+" --set --rsource")
	}
	rs.add(name, fmt.Sprintf("-p %s -m %s -j DNAT --to-destination %s", proto, proto, b))
	return name
}

// text is the input of iptables-restore --noflush; stale chains of table nat are taken away by it.
func (rs *ruleset) text(stale []string) string {
	var b strings.Builder
	b.WriteString("*nat\n")
	// The last name comes first: iptables sorts a new chain in from the first name on, which takes it long for thousands.
	declared := slices.Sorted(slices.Values(slices.Concat(rs.chains, stale)))
	for _, c := range slices.Backward(declared) {
		fmt.Fprintf(&b, ":%s - [0:0]\n", c) // makes a chain, or empties it
	}
	for _, c := range rs.chains {
		for _, rule := range rs.nat[c] {
			fmt.Fprintf(&b, "-A %s %s\n", c, rule)
		}
	}
	for _, c := range stale {
		fmt.Fprintf(&b, "-X %s\n", c)
	}
	b.WriteString("COMMIT\n*filter\n")
	fmt.Fprintf(&b, ":%s - [0:0]\n", chainReject)
	for _, rule := range rs.reject {
		fmt.Fprintf(&b, "-A %s %s\n", chainReject, rule)
	}
	// Where others let nothing through that they don't know, as Docker does, what the first packet began goes on.
	fmt.Fprintf(&b, ":%s - [0:0]\n-A %[1]s -m mark --mark %s -j ACCEPT\n-A %[1]s -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n", chainForward, mark)
	b.WriteString("COMMIT\n")
	return b.String()
}

// difference is the text that leads from what some rules were to what they are. It is empty when that is the same.
func difference(old, now *ruleset) string {
	var chains, rules, gone strings.Builder
	for _, c := range now.chains {
		before, there := old.nat[c]
		switch {
		case slices.Contains(sets(), c):
			differ(&rules, c, before, now.nat[c])
		case !there || !slices.Equal(before, now.nat[c]):
			fmt.Fprintf(&chains, ":%s - [0:0]\n", c)
			for _, rule := range now.nat[c] {
				fmt.Fprintf(&rules, "-A %s %s\n", c, rule)
			}
		}
	}
	for _, c := range old.chains {
		if _, stays := now.nat[c]; !stays {
			fmt.Fprintf(&chains, ":%s - [0:0]\n", c)
			fmt.Fprintf(&gone, "-X %s\n", c)
		}
	}
	var reject strings.Builder
	differ(&reject, chainReject, old.reject, now.reject)
	var out string
	if chains.Len()+rules.Len() > 0 {
		out = "*nat\n" + chains.String() + rules.String() + gone.String() + "COMMIT\n"
	}
	if reject.Len() > 0 {
		out += "*filter\n" + reject.String() + "COMMIT\n"
	}
	return out
}

// differ takes out of a chain what is no more, and puts what is new before all else.
func differ(b *strings.Builder, chain string, old, now []string) {
	for _, rule := range old {
		if !slices.Contains(now, rule) {
			fmt.Fprintf(b, "-D %s %s\n", chain, rule)
		}
	}
	for _, rule := range now {
		if !slices.Contains(old, rule) {
			fmt.Fprintf(b, "-I %s %s\n", chain, rule)
		}
	}
}

func loopback(v6 bool) string {
	if v6 {
		return "::1/128"
	}
	return "127.0.0.0/8"
}

func host(ip netip.Addr) string { return netip.PrefixFrom(ip, ip.BitLen()).String() }

// hash names a rule, or something of it, within the 28 characters that a chain's name may have.
func hash(r *proxy.Rule, of string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%t\x00%s", r.Name, r.IPv6, of))
	return base32.StdEncoding.EncodeToString(sum[:10])
}
