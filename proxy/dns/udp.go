package dns

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// headerSize is the length of a DNS header. Anything shorter gets no response.
const headerSize = 12

// udpServer serves DNS on a UDP socket. Unlike the server of package miekg/dns, it uses another goroutine only for a query that has to wait
// for an upstream.
type udpServer struct {
	server   *Server
	conn     *net.UDPConn
	wildcard bool // each response must name its source address: the one that the query was sent to
	running  sync.WaitGroup

	forwarders chan waitingQuery // to an idle goroutine in forward
}

type waitingQuery struct {
	req  *dns.Msg
	from peer
}

// peer is the sender of a query.
type peer struct {
	addr    netip.AddrPort
	session *dns.SessionUDP // instead of addr, on a wildcard address
}

// serveUDP serves until ctx is canceled, and then closes conn.
func (s *Server) serveUDP(ctx context.Context, conn *net.UDPConn) error {
	u := &udpServer{server: s, conn: conn, wildcard: s.addr.Addr().IsUnspecified(), forwarders: make(chan waitingQuery)}
	if u.wildcard { // one of the two fails on a socket of one family, and both on systems that cannot report the address
		_ = ipv4.NewPacketConn(conn).SetControlMessage(ipv4.FlagDst|ipv4.FlagInterface, true)
		_ = ipv6.NewPacketConn(conn).SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, min(runtime.GOMAXPROCS(0), 8))
	for i := range errs {
		u.running.Go(func() {
			errs[i] = u.read(ctx)
			cancel()
		})
	}
	<-ctx.Done()
	_ = conn.Close()
	u.running.Wait()
	return errors.Join(errs...)
}

func (u *udpServer) read(ctx context.Context) error {
	in, out := make([]byte, dns.MaxMsgSize), make([]byte, 2*maxUDP)
	for {
		var n int
		var from peer
		var err error
		if u.wildcard {
			n, from.session, err = dns.ReadFromSessionUDP(u.conn, in)
		} else {
			n, from.addr, err = u.conn.ReadFromUDPAddrPort(in)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err == nil && n >= headerSize: // other errors concern one datagram
			u.handle(ctx, in[:n], from, out)
		}
	}
}

func (u *udpServer) handle(ctx context.Context, packet []byte, from peer, buf []byte) {
	req := new(dns.Msg)
	err := req.Unpack(packet)
	if req.Response {
		return
	}
	if err != nil {
		u.write(new(dns.Msg).SetRcodeFormatError(req), from, buf)
	} else if resp := u.server.respond(req, true, u.server.lookup); resp != nil {
		u.write(resp, from, buf)
	} else {
		select {
		case u.forwarders <- waitingQuery{req, from}:
		default:
			u.running.Go(func() { u.forward(ctx, waitingQuery{req, from}) })
		}
	}
}

// forward answers a query that needs an upstream, and further such queries for a second: growing the stack of a new goroutine for each
// takes a tenth of the CPU time.
func (u *udpServer) forward(ctx context.Context, q waitingQuery) {
	done := time.NewTimer(time.Second)
	defer done.Stop()
	for buf := make([]byte, dns.MinMsgSize); ; {
		u.write(u.server.Respond(ctx, q.req, true), q.from, buf)
		select {
		case q = <-u.forwarders:
		case <-done.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// write sends a response. If that fails, the client asks again.
func (u *udpServer) write(resp *dns.Msg, to peer, buf []byte) {
	packet, err := resp.PackBuffer(buf)
	switch {
	case err != nil:
	case u.wildcard:
		_, _ = dns.WriteToSessionUDP(u.conn, packet, to.session)
	default:
		_, _ = u.conn.WriteToUDPAddrPort(packet, to.addr)
	}
}
