package nftables

import (
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"sigs.k8s.io/knftables"

	"github.com/keelson-dev/keelson/proxy"
)

// markMasquerade is the packet mark bit for what leaves with this node's address.
const markMasquerade = "0x4000"

// chainServices is the chain that leads to all others.
const chainServices = "services"

// ruleset is what the table shall hold. It is a value made from a proxy.Table by render, compared to the last one.
type ruleset struct {
	chains map[string][]string // rules by chain, in order
	labels map[string]string   // comments by chain
	sets   map[string]affinitySet
	maps   map[string]map[string]string // verdicts by key ("addr . proto . port") by map
	addrs  map[string]map[string]int    // how many rules have an address, by set
}

type affinitySet struct {
	v6      bool
	timeout time.Duration
}

// family is what differs between IPv4 and IPv6.
type family struct {
	v6                      bool
	ip, addrType            string
	loopback                string // addresses that packets don't leave the machine from
	services, ports, nobody string // maps
	nobodyPorts             string
	loopbackPorts           string // node ports that are there on loopback addresses too
	clusterIPs              string // set
	outside                 string // chain that marks what does not come from a pod
}

func families() []family {
	return []family{
		{false, "ip", "ipv4_addr", "127.0.0.0/8", "services4", "node-ports4", "no-backends4", "no-backend-ports4", "loopback-ports4", "cluster-ips4", "mark-outside4"},
		{true, "ip6", "ipv6_addr", "::1", "services6", "node-ports6", "no-backends6", "no-backend-ports6", "loopback-ports6", "cluster-ips6", "mark-outside6"},
	}
}

func familyOf(v6 bool) family {
	if v6 {
		return families()[1]
	}
	return families()[0]
}

// maps are all of the family's.
func (f *family) maps() []string {
	return []string{f.services, f.nobody, f.ports, f.nobodyPorts, f.loopbackPorts}
}

// local is what matches packets to the node but for its loopback addresses.
func (f *family) local() string { return f.ip + " daddr != " + f.loopback + " fib daddr type local" }

// baseChain is a chain that the kernel calls.
type baseChain struct {
	name     string
	kind     knftables.BaseChainType
	hook     knftables.BaseChainHook
	priority knftables.BaseChainPriority
	rules    []string
}

// baseChains are the same whatever the Services.
func baseChains() []baseChain {
	var check []string
	for _, f := range families() {
		check = append(check,
			knftables.Concat("ct state new", f.ip, "daddr . meta l4proto . th dport vmap", "@", f.nobody),
			knftables.Concat("ct state new", f.local(), "meta l4proto . th dport vmap", "@", f.nobodyPorts),
			knftables.Concat("ct state new", f.ip, "daddr", "@", f.clusterIPs, "goto reject-it")) // a port that the Service has not
	}
	const first, afterNAT = "-110", "-90" // what is sent from here has its backend's address after NAT only
	return []baseChain{
		{"nat-prerouting", knftables.NATType, knftables.PreroutingHook, knftables.DNATPriority, []string{"jump " + chainServices}},
		{"nat-output", knftables.NATType, knftables.OutputHook, "-100", []string{"jump " + chainServices}},
		{"nat-postrouting", knftables.NATType, knftables.PostroutingHook, knftables.SNATPriority, []string{
			"meta mark & " + markMasquerade + " == 0 return",
			"oifname lo return", // comes back as it goes; and there is no address there to leave with
			"meta mark set meta mark ^ " + markMasquerade,
			"masquerade fully-random",
		}},
		{"filter-input", knftables.FilterType, knftables.InputHook, first, check},
		{"filter-forward", knftables.FilterType, knftables.ForwardHook, first, check},
		{"filter-output", knftables.FilterType, knftables.OutputHook, afterNAT, check},
	}
}

// render is the ruleset for a table. It is pure. What nftables can't do is an error of the rule.
func render(t proxy.Table, cfg Config) (*ruleset, []error) {
	rs := &ruleset{chains: map[string][]string{}, labels: map[string]string{}, sets: map[string]affinitySet{}, maps: map[string]map[string]string{}, addrs: map[string]map[string]int{}}
	rs.chains["reject-it"] = []string{"reject with icmpx type port-unreachable"}
	for _, f := range families() {
		for _, m := range f.maps() {
			rs.maps[m] = map[string]string{}
		}
		rs.addrs[f.clusterIPs] = map[string]int{}
		if pods := cfg.fromPods(f); len(pods) > 0 {
			for _, p := range pods {
				rs.chains[f.outside] = append(rs.chains[f.outside], p+" return")
			}
			rs.chains[f.outside] = append(rs.chains[f.outside], "meta mark set meta mark | "+markMasquerade)
		}
		rs.chains[chainServices] = append(rs.chains[chainServices],
			knftables.Concat(f.ip, "daddr . meta l4proto . th dport vmap", "@", f.services),
			knftables.Concat(f.ip, "daddr", f.loopback, "meta l4proto . th dport vmap", "@", f.loopbackPorts),
			knftables.Concat(f.local(), "meta l4proto . th dport vmap", "@", f.ports))
	}
	var errs []error
	for i := range t.Rules {
		r := &t.Rules[i]
		proto := strings.ToLower(string(r.Protocol))
		f := familyOf(r.IPv6)
		put := func(m, empty, key string, chosen []netip.AddrPort, external, guarded bool) {
			if rs.has(m, empty, key) {
				errs = append(errs, &proxy.RuleError{Rule: r.Name, Err: fmt.Errorf("%s belongs to another service port already", key)})
				return
			}
			switch {
			case len(chosen) == 0 && !(external && r.Inside()):
				rs.maps[empty][key] = "goto reject-it"
				if r.Drops() {
					rs.maps[empty][key] = "drop"
				}
				return
			case guarded:
				rs.maps[m][key] = "goto " + rs.guard(r, f, rs.service(r, f, proto, chosen, external, cfg))
			default:
				rs.maps[m][key] = "goto " + rs.service(r, f, proto, chosen, external, cfg)
			}
			if m == f.ports && r.Loopback() {
				rs.maps[f.loopbackPorts][key] = rs.maps[m][key]
			}
		}
		for _, a := range r.ClusterIPs {
			put(f.services, f.nobody, addrKey(a, proto), r.Internal, false, false)
			rs.addrs[f.clusterIPs][a.Addr().String()]++
		}
		for _, a := range r.ExternalIPs {
			put(f.services, f.nobody, addrKey(a, proto), r.External, true, slices.Contains(r.Guarded, a))
		}
		if r.NodePort != 0 {
			put(f.ports, f.nobodyPorts, fmt.Sprintf("%s . %d", proto, r.NodePort), r.External, true, false)
		}
	}
	return rs, errs
}

// has reports whether one of two maps has a key.
func (rs *ruleset) has(m, other, key string) bool {
	_, in := rs.maps[m][key]
	_, inOther := rs.maps[other][key]
	return in || inOther
}

// replace puts what some rules are now in the place of what they were. Addresses that other rules have too are taken out of old,
// so that they stay. It changes nothing when two rules want one address, or wanted it before.
func (rs *ruleset) replace(old, now *ruleset) error {
	for m, verdicts := range old.maps {
		for key, verdict := range verdicts {
			if rs.maps[m][key] != verdict {
				return fmt.Errorf("%s belonged to another service port", key)
			}
		}
	}
	for _, f := range families() {
		for _, pair := range [][2]string{{f.services, f.nobody}, {f.ports, f.nobodyPorts}} {
			for _, m := range pair {
				for key := range now.maps[m] {
					if rs.has(pair[0], pair[1], key) && !old.has(pair[0], pair[1], key) {
						return fmt.Errorf("%s belongs to another service port already", key)
					}
				}
			}
		}
	}
	exchange(rs.chains, old.chains, now.chains)
	exchange(rs.labels, old.labels, now.labels)
	exchange(rs.sets, old.sets, now.sets)
	for m := range rs.maps {
		exchange(rs.maps[m], old.maps[m], now.maps[m])
	}
	for set, addrs := range rs.addrs {
		for a, n := range now.addrs[set] {
			addrs[a] += n
		}
		for a, n := range old.addrs[set] {
			if addrs[a] -= n; addrs[a] == 0 {
				delete(addrs, a)
			} else if now.addrs[set][a] == 0 {
				delete(old.addrs[set], a)
			}
		}
	}
	return nil
}

func exchange[V any](in, old, now map[string]V) {
	for k := range old {
		delete(in, k)
	}
	maps.Copy(in, now)
}

func addrKey(a netip.AddrPort, proto string) string {
	return fmt.Sprintf("%s . %s . %d", a.Addr(), proto, a.Port())
}

// service makes the chain that chooses a backend, and returns its name.
func (rs *ruleset) service(r *proxy.Rule, f family, proto string, chosen []netip.AddrPort, external bool, cfg Config) string {
	name := "svc-" + hash(r, "")
	if external {
		name = "ext-" + hash(r, "")
	}
	if rs.chains[name] != nil {
		return name
	}
	var rules []string
	switch {
	case external && r.Inside():
		inside := rs.service(r, f, proto, r.Internal, false, cfg)
		for _, p := range cfg.fromPods(f) {
			rules = append(rules, p+" goto "+inside)
		}
		rules = append(rules, "fib saddr type local meta mark set meta mark | "+markMasquerade, "fib saddr type local goto "+inside)
	case external && !r.ExternalLocal:
		rules = append(rules, "meta mark set meta mark | "+markMasquerade)
	case !external && len(cfg.fromPods(f)) > 0:
		rules = append(rules, "jump "+f.outside)
	}
	var choice []string
	for i, b := range chosen {
		ep, set := rs.backend(r, f, proto, b)
		if set != "" {
			rules = append(rules, knftables.Concat(f.ip, "saddr", "@", set, "goto", ep))
		}
		// Rules and no map without a name: the kernel looks through all of those for each new one.
		if rest := len(chosen) - i; rest > 1 {
			choice = append(choice, fmt.Sprintf("numgen random mod %d 0 goto %s", rest, ep))
		} else {
			choice = append(choice, "goto "+ep)
		}
	}
	if len(chosen) == 0 {
		choice = []string{"drop"} // a load balancer tries another node
	}
	rs.chains[name], rs.labels[name] = append(rules, choice...), r.Name.String()
	return name
}

// guard makes the chain that lets only the rule's sources through to a chain, and returns its name. The first packet of a
// connection is the only one that comes here, and dropped it is the last.
func (rs *ruleset) guard(r *proxy.Rule, f family, to string) string {
	name := "from-" + hash(r, "")
	var rules []string
	for _, p := range r.Sources {
		rules = append(rules, fmt.Sprintf("%s saddr %s goto %s", f.ip, p, to))
	}
	rs.chains[name], rs.labels[name] = append(rules, "drop"), r.Name.String()
	return name
}

// backend makes the chain that sends to one backend and, for affinity, the set of its clients.
func (rs *ruleset) backend(r *proxy.Rule, f family, proto string, b netip.AddrPort) (chain, set string) {
	id := hash(r, b.String())
	chain = "ep-" + id
	rules := []string{fmt.Sprintf("%s saddr %s meta mark set meta mark | %s", f.ip, b.Addr(), markMasquerade)}
	if r.Affinity > 0 {
		// The time-out is part of the name: a set can't change its own.
		set = fmt.Sprintf("aff-%s-%d", id, int64(r.Affinity/time.Second))
		rs.sets[set] = affinitySet{r.IPv6, r.Affinity}
		rules = append(rules, knftables.Concat("update", "@", set, "{", f.ip, "saddr }"))
	}
	rules = append(rules, fmt.Sprintf("meta l4proto %s dnat %s to %s", proto, f.ip, b))
	rs.chains[chain], rs.labels[chain] = rules, r.Name.String()
	return chain, set
}

// hash names a rule, or something of it, in few characters that nft takes.
func hash(r *proxy.Rule, of string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%t\x00%s", r.Name, r.IPv6, of))
	return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:10]))
}
