package dns

import (
	"context"
	"math/rand/v2"

	"github.com/miekg/dns"
)

// maxUDP is the largest answer sent in one datagram, whatever the asker would take: beyond it datagrams are fragmented
// and lost (the limit of DNS flag day 2020).
const maxUDP = 1232

// Respond makes the answer to any message; nil means that it deserves none. It is what the sockets call, and may be
// called without Run by whoever has a transport of their own. udp says that the answer must fit a datagram.
func (s *Server) Respond(ctx context.Context, req *dns.Msg, udp bool) *dns.Msg {
	if req.Response {
		return nil // answering an answer would be a loop
	}
	return s.respond(req, udp, func(req *dns.Msg) *dns.Msg { return s.forward(ctx, req) })
}

// resolver returns the response for a name outside the cluster. If it returns nil, so does its caller.
type resolver func(req *dns.Msg) *dns.Msg

func (s *Server) respond(req *dns.Msg, udp bool, outside resolver) *dns.Msg {
	if req.Opcode != dns.OpcodeQuery {
		return refuse(req, dns.RcodeNotImplemented)
	}
	if len(req.Question) != 1 {
		return refuse(req, dns.RcodeFormatError)
	}
	opt := req.IsEdns0()
	if opt != nil && opt.Version() != 0 {
		resp := refuse(req, dns.RcodeBadVers)
		resp.SetEdns0(maxUDP, false)
		return resp
	}
	resp := s.answer(req, outside)
	if resp == nil {
		return nil
	}
	shuffle(resp.Answer)
	size := dns.MaxMsgSize
	if udp {
		size = dns.MinMsgSize
		if opt != nil {
			size = min(max(int(opt.UDPSize()), dns.MinMsgSize), maxUDP)
		}
	}
	if opt != nil {
		resp.SetEdns0(maxUDP, opt.Do())
	}
	resp.Truncate(size)
	return resp
}

func (s *Server) answer(req *dns.Msg, outside resolver) *dns.Msg {
	q := req.Question[0]
	if q.Qclass != dns.ClassINET {
		return refuse(req, dns.RcodeRefused)
	}
	switch q.Qtype {
	case dns.TypeAXFR, dns.TypeIXFR:
		return refuse(req, dns.RcodeRefused)
	}
	r := s.records.Load()
	if r == nil {
		if dns.IsSubDomain(normal(s.cfg.Domain), normal(q.Name)) || !s.upstreams.any() {
			return refuse(req, dns.RcodeServerFailure)
		}
		return outside(req)
	}
	resp, ok := r.Answer(q)
	if !ok {
		return outside(req)
	}
	if !s.followExternal(q, resp, outside) {
		return nil
	}
	resp.Id, resp.RecursionDesired = req.Id, req.RecursionDesired
	resp.RecursionAvailable = s.upstreams.any()
	return resp
}

// followExternal adds the records of an ExternalName Service's target outside the cluster, since stub resolvers follow no CNAME.
// It reports whether the response is complete.
func (s *Server) followExternal(q dns.Question, resp *dns.Msg, outside resolver) bool {
	if len(resp.Answer) == 0 || q.Qtype == dns.TypeCNAME || q.Qtype == dns.TypeANY || !s.upstreams.any() {
		return true
	}
	alias, ok := resp.Answer[len(resp.Answer)-1].(*dns.CNAME)
	if !ok || dns.IsSubDomain(normal(s.cfg.Domain), normal(alias.Target)) {
		return true
	}
	target := outside(new(dns.Msg).SetQuestion(alias.Target, q.Qtype))
	if target == nil {
		return false
	}
	resp.Answer, resp.Ns, resp.Rcode = append(resp.Answer, target.Answer...), target.Ns, target.Rcode
	return true
}

func refuse(req *dns.Msg, rcode int) *dns.Msg {
	resp := new(dns.Msg)
	resp.SetRcode(req, rcode)
	return resp
}

func withoutEdns(rrs []dns.RR) []dns.RR {
	var out []dns.RR
	for _, rr := range rrs {
		if rr.Header().Rrtype != dns.TypeOPT {
			out = append(out, rr)
		}
	}
	return out
}

// shuffle puts the addresses at the end of an answer in random order, since most clients use the first.
func shuffle(answer []dns.RR) {
	first := len(answer)
	for first > 0 && (answer[first-1].Header().Rrtype == dns.TypeA || answer[first-1].Header().Rrtype == dns.TypeAAAA) {
		first--
	}
	addrs := answer[first:]
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
}
