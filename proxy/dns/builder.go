package dns

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
)

// builder updates records one Service at a time, so that the cost of a change does not grow with their number: its results share all
// unchanged data.
type builder struct {
	zone       Zone
	names      ordered.Tree[named]
	reverse    ordered.Tree[pointer]
	parts      map[types.NamespacedName]*part
	namespaces map[string]int // how many Services have names there
}

func newBuilder(zone Zone) *builder {
	zone.complete()
	b := &builder{
		zone:  zone,
		names: ordered.New(32, func(a, b named) bool { return a.name < b.name }),
		reverse: ordered.New(32, func(a, b pointer) bool {
			return cmp.Or(a.addr.Compare(b.addr), strings.Compare(a.name, b.name)) < 0
		}),
		parts:      map[types.NamespacedName]*part{},
		namespaces: map[string]int{},
	}
	for _, below := range []string{"", "dns-version.", "svc.", "pod."} {
		b.names.ReplaceOrInsert(named{below + zone.Domain, &node{}})
	}
	return b
}

// records returns the current records of all Services.
func (b *builder) records(serial uint32) *Records {
	zone := b.zone
	zone.Serial = serial
	return &Records{zone: zone, names: ordered.Clone(b.names), reverse: ordered.Clone(b.reverse)}
}

// set rebuilds the names of a Service. A nil svc means that it was deleted.
func (b *builder) set(key types.NamespacedName, svc *corev1.Service, endpointSlices []*discoveryv1.EndpointSlice) {
	namespace := normal(key.Namespace + ".svc." + b.zone.Domain)
	if old := b.parts[key]; old != nil {
		for n := range old.names {
			b.names.Delete(named{name: n})
		}
		for _, p := range old.pointers {
			b.reverse.Delete(p)
		}
		if b.namespaces[namespace]--; b.namespaces[namespace] == 0 {
			delete(b.namespaces, namespace)
			b.names.Delete(named{name: namespace})
		}
		delete(b.parts, key)
	}
	if svc == nil {
		return
	}
	p := partOf(normal(key.Name+"."+namespace), svc, endpointSlices)
	if len(p.names) == 0 {
		return
	}
	for n, what := range p.names {
		b.names.ReplaceOrInsert(named{n, what})
	}
	for _, ptr := range p.pointers {
		b.reverse.ReplaceOrInsert(ptr)
	}
	if b.namespaces[namespace]++; b.namespaces[namespace] == 1 {
		b.names.ReplaceOrInsert(named{namespace, &node{}})
	}
	b.parts[key] = p
}

// part is one Service's part of the zone: its name, and the names below it.
type part struct {
	root     string
	names    map[string]*node
	pointers []pointer
}

func partOf(root string, svc *corev1.Service, endpointSlices []*discoveryv1.EndpointSlice) *part {
	p := &part{root: root, names: map[string]*node{}}
	switch {
	case svc.Spec.Type == corev1.ServiceTypeExternalName:
		if _, valid := dns.IsDomainName(svc.Spec.ExternalName); valid && svc.Spec.ExternalName != "" {
			p.at(root).cname = normal(svc.Spec.ExternalName)
		}
	case svc.Spec.ClusterIP == corev1.ClusterIPNone:
		p.addEndpoints(root, svc, endpointSlices)
	default:
		p.addService(root, svc)
		p.addEndpoints(root, svc, endpointSlices)
	}
	for _, n := range p.names {
		slices.SortFunc(n.addrs, netip.Addr.Compare)
		n.addrs = slices.Compact(n.addrs)
		slices.SortFunc(n.srv, func(a, b service) int {
			return cmp.Or(strings.Compare(a.target, b.target), cmp.Compare(a.port, b.port))
		})
		n.srv = slices.Compact(n.srv)
	}
	return p
}

// at returns the node of a name. It creates the node and all names between it and the Service's, since those exist too (RFC 8020).
func (p *part) at(name string) *node {
	if n := p.names[name]; n != nil {
		return n
	}
	n := &node{}
	p.names[name] = n
	if i := strings.IndexByte(name, '.'); name != p.root && i >= 0 && i+1 < len(name) {
		p.at(name[i+1:])
	}
	return n
}

func (p *part) addService(name string, svc *corev1.Service) {
	ips := svc.Spec.ClusterIPs
	if len(ips) == 0 {
		ips = []string{svc.Spec.ClusterIP}
	}
	for _, s := range ips {
		ip, err := netip.ParseAddr(s)
		if err != nil {
			continue // not allocated yet
		}
		n := p.at(name)
		n.addrs = append(n.addrs, ip)
		p.pointers = append(p.pointers, pointer{ip, name})
	}
	if p.names[name] == nil {
		return
	}
	for _, port := range svc.Spec.Ports {
		p.addPort(name, port.Name, port.Protocol, service{name, uint16(port.Port)})
	}
}

// addPort adds an SRV record under the Service's own name and, if the port is named, under _port._protocol.
func (p *part) addPort(name, port string, protocol corev1.Protocol, record service) {
	n := p.at(name)
	n.srv = append(n.srv, record)
	if port != "" {
		n = p.at("_" + strings.ToLower(port) + "._" + strings.ToLower(string(cmp.Or(protocol, corev1.ProtocolTCP))) + "." + name)
		n.srv = append(n.srv, record)
	}
}

// addEndpoints gives each ready endpoint a name. A headless Service's own records are those of its endpoints.
func (p *part) addEndpoints(name string, svc *corev1.Service, endpointSlices []*discoveryv1.EndpointSlice) {
	for _, s := range endpointSlices {
		if s.AddressType == discoveryv1.AddressTypeFQDN {
			continue
		}
		for _, ep := range s.Endpoints {
			if ep.Conditions.Ready != nil && !*ep.Conditions.Ready && !svc.Spec.PublishNotReadyAddresses {
				continue
			}
			for _, a := range ep.Addresses {
				ip, err := netip.ParseAddr(a)
				if err != nil {
					continue
				}
				host := label(ip)
				if ep.Hostname != nil && *ep.Hostname != "" {
					host = strings.ToLower(*ep.Hostname)
				}
				p.addEndpoint(name, host+"."+name, ip, s.Ports, svc.Spec.ClusterIP == corev1.ClusterIPNone)
			}
		}
	}
}

func (p *part) addEndpoint(name, target string, ip netip.Addr, ports []discoveryv1.EndpointPort, headless bool) {
	own := p.at(target)
	own.addrs = append(own.addrs, ip)
	if headless {
		p.at(name).addrs = append(p.at(name).addrs, ip)
		p.pointers = append(p.pointers, pointer{ip, target})
	}
	for _, port := range ports {
		if port.Port == nil {
			continue
		}
		record := service{target, uint16(*port.Port)}
		own.srv = append(own.srv, record)
		if headless {
			p.addPort(name, *cmp.Or(port.Name, new("")), *cmp.Or(port.Protocol, new(corev1.ProtocolTCP)), record)
		}
	}
}
