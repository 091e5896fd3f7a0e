package dns

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"go.uber.org/zap"
)

// socketLifetime is how long a UDP socket is reused. It is short because a source port that changes is a defense against
// forged responses (RFC 5452, section 9.2).
const socketLifetime = time.Second

// lookup returns the response for a name outside the cluster, or nil if only an upstream has it.
func (s *Server) lookup(req *dns.Msg) *dns.Msg {
	if !s.upstreams.any() {
		return refuse(req, dns.RcodeRefused)
	}
	return s.upstreams.cache.get(req)
}

// forward returns the response for a name outside the cluster. It asks the upstreams in order, those that failed recently last.
func (s *Server) forward(ctx context.Context, req *dns.Msg) *dns.Msg {
	if resp := s.lookup(req); resp != nil {
		return resp
	}
	select {
	case s.forwards <- struct{}{}:
		defer func() { <-s.forwards }()
	default:
		return refuse(req, dns.RcodeServerFailure)
	}
	for _, upstream := range s.upstreams.order() {
		resp, large, err := s.exchange(ctx, req, upstream)
		if ctx.Err() != nil {
			break
		}
		s.upstreams.report(upstream, err)
		if err == nil && resp.Rcode != dns.RcodeServerFailure && resp.Rcode <= 0xf { // a larger code is about our OPT record
			resp.Id, resp.Question, resp.Extra = req.Id, req.Question, withoutEdns(resp.Extra)
			if !large {
				s.upstreams.cache.put(req, resp)
			}
			return resp
		}
		s.cfg.Logger.Debug("upstream did not answer", zap.String("upstream", upstream), zap.Error(err))
	}
	return refuse(req, dns.RcodeServerFailure)
}

// exchange asks one upstream over UDP, and over TCP if the response is too large for that. The query gets an ID of its
// own, so that a client cannot choose the one that an attacker has to guess. The client's EDNS options are left out,
// since other clients share the response.
func (s *Server) exchange(ctx context.Context, req *dns.Msg, upstream string) (resp *dns.Msg, large bool, err error) {
	query := &dns.Msg{Question: req.Question, MsgHdr: dns.MsgHdr{
		Id: dns.Id(), RecursionDesired: req.RecursionDesired, CheckingDisabled: req.CheckingDisabled, AuthenticatedData: req.AuthenticatedData,
	}}
	if opt := req.IsEdns0(); opt != nil {
		query.SetEdns0(maxUDP, opt.Do())
	}
	deadline := time.Now().Add(s.cfg.UpstreamTimeout)
	if resp, err = s.sockets.exchange(ctx, query, upstream, deadline); err != nil || !resp.Truncated {
		return resp, false, err
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	resp, _, err = (&dns.Client{Net: "tcp", Timeout: s.cfg.UpstreamTimeout}).ExchangeContext(ctx, query, upstream)
	return resp, true, err
}

// sockets is a pool of UDP sockets that are connected to upstreams. Each carries one query at a time. The zero value is
// ready to use, and needs no Close: idle sockets expire.
type sockets struct {
	mu   sync.Mutex
	idle map[string][]*socket
}

type socket struct {
	net.Conn
	upstream string
	buf      [4096]byte
	expired  bool // guarded by the pool's mutex
}

func (p *sockets) exchange(ctx context.Context, query *dns.Msg, upstream string, deadline time.Time) (*dns.Msg, error) {
	s, err := p.take(ctx, upstream, deadline)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	resp, err := s.exchange(query, deadline)
	if !stop() || err != nil || !p.put(s) {
		_ = s.Close()
	}
	return resp, err
}

func (p *sockets) take(ctx context.Context, upstream string, deadline time.Time) (*socket, error) {
	p.mu.Lock()
	if idle := p.idle[upstream]; len(idle) > 0 {
		s := idle[len(idle)-1]
		p.idle[upstream] = idle[:len(idle)-1]
		p.mu.Unlock()
		return s, nil
	}
	p.mu.Unlock()
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "udp", upstream)
	if err != nil {
		return nil, err
	}
	s := &socket{Conn: conn, upstream: upstream}
	time.AfterFunc(socketLifetime, func() {
		if p.expire(s) {
			_ = s.Close()
		}
	})
	return s, nil
}

// put reports whether the pool has taken the socket back.
func (p *sockets) put(s *socket) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.expired {
		return false
	}
	if p.idle == nil {
		p.idle = map[string][]*socket{}
	}
	p.idle[s.upstream] = append(p.idle[s.upstream], s)
	return true
}

// expire ends the reuse of a socket, and reports whether it was idle.
func (p *sockets) expire(s *socket) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.expired = true
	i := slices.Index(p.idle[s.upstream], s)
	if i >= 0 {
		p.idle[s.upstream] = slices.Delete(p.idle[s.upstream], i, i+1)
	}
	return i >= 0
}

// exchange sends a query, and skips responses to any other.
func (s *socket) exchange(query *dns.Msg, deadline time.Time) (*dns.Msg, error) {
	packet, err := query.PackBuffer(s.buf[:])
	if err == nil {
		err = s.SetDeadline(deadline)
	}
	if err == nil {
		_, err = s.Write(packet)
	}
	for err == nil {
		var n int
		if n, err = s.Read(s.buf[:]); err != nil {
			break
		}
		resp := new(dns.Msg)
		if err = resp.Unpack(s.buf[:n]); resp.Truncated {
			err = nil // it may end within a record
		}
		if err == nil && respondsTo(resp, query) {
			return resp, nil
		}
	}
	return nil, err
}

func respondsTo(resp, query *dns.Msg) bool {
	if !resp.Response || resp.Id != query.Id {
		return false
	}
	if len(resp.Question) == 0 { // some servers do not repeat it in an error
		return resp.Truncated || (resp.Rcode != dns.RcodeSuccess && resp.Rcode != dns.RcodeNameError)
	}
	got, want := resp.Question[0], query.Question[0]
	return got.Qtype == want.Qtype && got.Qclass == want.Qclass && strings.EqualFold(got.Name, want.Name)
}
