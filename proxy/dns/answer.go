package dns

import (
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

const maxAliases = 8

// Answer answers a question of class IN. ok is false when the name is not one that the records speak for: neither in
// the zone nor an address of a Service. The message is complete but for what depends on the asker (id, EDNS, size).
func (r *Records) Answer(q dns.Question) (msg *dns.Msg, ok bool) {
	name := strings.ToLower(q.Name)
	ip, isAddr := arpaAddr(name)
	if !isAddr && !r.inZone(name) {
		return nil, false
	}
	msg = new(dns.Msg)
	msg.Response, msg.Authoritative = true, true
	msg.Question = []dns.Question{q}
	if isAddr {
		return msg, r.answerReverse(msg, q, ip)
	}
	r.answerName(msg, q, name)
	return msg, true
}

// inZone reports whether a name in lower case is in the cluster's domain. Only a name with escapes has to be split into labels.
func (r *Records) inZone(name string) bool {
	if r.zone.Domain == "." || strings.Contains(name, `\`) {
		return dns.IsSubDomain(r.zone.Domain, name)
	}
	below, ok := strings.CutSuffix(name, r.zone.Domain)
	return ok && (below == "" || strings.HasSuffix(below, "."))
}

func (r *Records) answerReverse(msg *dns.Msg, q dns.Question, ip netip.Addr) bool {
	names := r.namesOf(ip)
	if len(names) == 0 {
		return false
	}
	if q.Qtype == dns.TypePTR || q.Qtype == dns.TypeANY {
		for _, n := range names {
			msg.Answer = append(msg.Answer, &dns.PTR{Hdr: r.header(q.Name, dns.TypePTR), Ptr: n})
		}
		return true
	}
	r.negative(msg)
	return true
}

func (r *Records) answerName(msg *dns.Msg, q dns.Question, name string) {
	below := strings.TrimSuffix(strings.TrimSuffix(name, r.zone.Domain), ".")
	n := r.find(name)
	if n == nil {
		switch ip, ok := podAddr(below); {
		case ok:
			n = &node{addrs: []netip.Addr{ip}}
		case strings.HasSuffix(below, ".pod") && strings.Count(below, ".") == 1:
			n = &node{} // any namespace may have pods
		default:
			msg.Rcode = dns.RcodeNameError
			r.negative(msg)
			return
		}
	}
	if n.cname != "" {
		msg.Answer = append(msg.Answer, &dns.CNAME{Hdr: r.header(q.Name, dns.TypeCNAME), Target: n.cname})
		if q.Qtype != dns.TypeA && q.Qtype != dns.TypeAAAA {
			return
		}
		// Targets in this zone are answered too, up to a length that ends a loop of aliases.
		for target, t := n.cname, r.find(n.cname); t != nil && len(msg.Answer) < maxAliases; target, t = t.cname, r.find(t.cname) {
			if t.cname == "" {
				msg.Answer = r.appendAddrs(msg.Answer, target, t, q.Qtype)
				break
			}
			msg.Answer = append(msg.Answer, &dns.CNAME{Hdr: r.header(target, dns.TypeCNAME), Target: t.cname})
		}
		return
	}
	any := q.Qtype == dns.TypeANY
	if q.Qtype == dns.TypeA || q.Qtype == dns.TypeAAAA || any {
		msg.Answer = r.appendAddrs(msg.Answer, q.Name, n, q.Qtype)
	}
	if q.Qtype == dns.TypeSRV || any && len(n.addrs) == 0 { // one kind of record is enough for ANY (RFC 8482)
		for _, s := range n.srv {
			msg.Answer = append(msg.Answer, &dns.SRV{Hdr: r.header(q.Name, dns.TypeSRV), Weight: 100, Port: s.port, Target: s.target})
			if t := r.find(s.target); t != nil {
				msg.Extra = r.appendAddrs(msg.Extra, s.target, t, dns.TypeANY)
			}
		}
		msg.Extra = dns.Dedup(msg.Extra, nil)
	}
	if name == r.zone.Domain {
		if q.Qtype == dns.TypeSOA || any {
			msg.Answer = append(msg.Answer, r.soa())
		}
		if q.Qtype == dns.TypeNS || any {
			msg.Answer = append(msg.Answer, &dns.NS{Hdr: r.header(q.Name, dns.TypeNS), Ns: "ns.dns." + r.zone.Domain})
		}
	}
	if name == "dns-version."+r.zone.Domain && (q.Qtype == dns.TypeTXT || any) {
		msg.Answer = append(msg.Answer, &dns.TXT{Hdr: r.header(q.Name, dns.TypeTXT), Txt: []string{"1.1.0"}})
	}
	if len(msg.Answer) == 0 {
		r.negative(msg)
	}
}

func (r *Records) appendAddrs(to []dns.RR, name string, n *node, qtype uint16) []dns.RR {
	for _, a := range n.addrs {
		switch t := addrType(a); {
		case qtype != t && qtype != dns.TypeANY:
		case t == dns.TypeA:
			to = append(to, &dns.A{Hdr: r.header(name, t), A: a.AsSlice()})
		default:
			to = append(to, &dns.AAAA{Hdr: r.header(name, t), AAAA: a.AsSlice()})
		}
	}
	return to
}

// negative adds what says for how long the absence may be remembered.
func (r *Records) negative(msg *dns.Msg) { msg.Ns = append(msg.Ns, r.soa()) }

func (r *Records) soa() dns.RR {
	return &dns.SOA{
		Hdr: r.header(r.zone.Domain, dns.TypeSOA), Ns: "ns.dns." + r.zone.Domain, Mbox: "hostmaster." + r.zone.Domain,
		Serial: r.zone.Serial, Refresh: 7200, Retry: 1800, Expire: 86400, Minttl: r.zone.TTL,
	}
}

func (r *Records) header(name string, rrtype uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrtype, Class: dns.ClassINET, Ttl: r.zone.TTL}
}
