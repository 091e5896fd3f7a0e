package dns

import (
	"cmp"
	"encoding/hex"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
)

// Zone is what Build needs to know beside objects. The zero values are those of Config.
type Zone struct {
	Domain string // such as cluster.local; empty means cluster.local
	TTL    uint32 // seconds that answers may be remembered, also negative ones; 0 means 5
	Serial uint32 // of the SOA record
}

const defaultTTL = 5

func (z *Zone) complete() {
	z.Domain = normal(cmp.Or(z.Domain, "cluster.local"))
	z.TTL = cmp.Or(z.TTL, defaultTTL)
}

// normal is a name in the form that records are kept under.
func normal(name string) string { return strings.ToLower(dns.Fqdn(name)) }

// Records is everything the zone says at one time. It is immutable and safe for concurrent use.
type Records struct {
	zone    Zone
	names   ordered.Tree[named]   // every existing name, the empty ones between them too
	reverse ordered.Tree[pointer] // names of addresses
}

type named struct {
	name string
	node *node // read-only
}

type pointer struct {
	addr netip.Addr
	name string
}

// node is one name.
type node struct {
	addrs []netip.Addr
	srv   []service
	cname string
}

type service struct {
	target string
	port   uint16
}

// Build makes the records of a cluster's Services and slices. It is pure and keeps nothing of its arguments.
func Build(zone Zone, services []*corev1.Service, endpointSlices []*discoveryv1.EndpointSlice) *Records {
	of := map[types.NamespacedName][]*discoveryv1.EndpointSlice{}
	for _, s := range endpointSlices {
		of[serviceOf(s)] = append(of[serviceOf(s)], s)
	}
	b := newBuilder(zone)
	for _, svc := range services {
		key := types.NamespacedName{Namespace: svc.Namespace, Name: svc.Name}
		b.set(key, svc, of[key])
	}
	return b.records(zone.Serial)
}

// serviceOf is the Service that a slice belongs to.
func serviceOf(s *discoveryv1.EndpointSlice) types.NamespacedName {
	return types.NamespacedName{Namespace: s.Namespace, Name: s.Labels[discoveryv1.LabelServiceName]}
}

// find is the node of a name, nil when there is no such name.
func (r *Records) find(of string) *node {
	n, _ := r.names.Get(named{name: of})
	return n.node
}

// namesOf are the names of an address, sorted.
func (r *Records) namesOf(ip netip.Addr) []string {
	var out []string
	ordered.AscendFrom(r.reverse, pointer{addr: ip}, func(p pointer) bool {
		if p.addr == ip {
			out = append(out, p.name)
		}
		return p.addr == ip
	})
	return out
}

// label is an address as one label of a name.
func label(ip netip.Addr) string {
	if ip.Is4() {
		return strings.ReplaceAll(ip.String(), ".", "-")
	}
	return strings.ReplaceAll(ip.StringExpanded(), ":", "-")
}

// podAddr reads a-b-c-d.ns.pod.DOMAIN; below is the name in front of the domain, without its dot.
func podAddr(below string) (netip.Addr, bool) {
	labels := strings.Split(below, ".")
	if len(labels) != 3 || labels[2] != "pod" || labels[1] == "" {
		return netip.Addr{}, false
	}
	if ip, err := netip.ParseAddr(strings.ReplaceAll(labels[0], "-", ".")); err == nil && ip.Is4() {
		return ip, true
	}
	ip, err := netip.ParseAddr(strings.ReplaceAll(labels[0], "-", ":"))
	return ip, err == nil && ip.Is6() && ip.Zone() == ""
}

// arpaAddr reads the name of an address in the reverse zones.
func arpaAddr(name string) (netip.Addr, bool) {
	if s, ok := strings.CutSuffix(name, ".in-addr.arpa."); ok {
		labels := strings.Split(s, ".")
		slices.Reverse(labels)
		ip, err := netip.ParseAddr(strings.Join(labels, "."))
		return ip, err == nil && ip.Is4()
	}
	s, ok := strings.CutSuffix(name, ".ip6.arpa.")
	if !ok {
		return netip.Addr{}, false
	}
	labels := strings.Split(s, ".")
	slices.Reverse(labels)
	for _, l := range labels {
		if len(l) != 1 {
			return netip.Addr{}, false
		}
	}
	raw, err := hex.DecodeString(strings.Join(labels, ""))
	if err != nil || len(raw) != 16 {
		return netip.Addr{}, false
	}
	return netip.AddrFrom16([16]byte(raw)), true
}

// Size is how many names exist, for introspection.
func (r *Records) Size() int { return r.names.Len() }

// String lists what the zone says, one record per line, sorted: for tests and people.
func (r *Records) String() string {
	var lines []string
	ordered.Ascend(r.names, func(of named) bool {
		name, n := of.name, of.node
		for _, a := range n.addrs {
			lines = append(lines, name+" "+dns.TypeToString[addrType(a)]+" "+a.String())
		}
		for _, s := range n.srv {
			lines = append(lines, name+" SRV "+strconv.Itoa(int(s.port))+" "+s.target)
		}
		if n.cname != "" {
			lines = append(lines, name+" CNAME "+n.cname)
		}
		return true
	})
	ordered.Ascend(r.reverse, func(p pointer) bool {
		lines = append(lines, p.addr.String()+" PTR "+p.name)
		return true
	})
	slices.Sort(lines)
	return strings.Join(lines, "\n") + "\n"
}

func addrType(a netip.Addr) uint16 {
	if a.Is4() {
		return dns.TypeA
	}
	return dns.TypeAAAA
}
