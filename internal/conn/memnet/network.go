package memnet

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
)

// backlog is how many connections may wait for Accept, and how many datagrams for ReadFrom.
const backlog = 1024

// Network has TCP and UDP sockets at any IP addresses, without a wildcard. The zero value is ready for concurrent use.
type Network struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*socket[*Conn]
	packets   map[netip.AddrPort]*socket[datagram]
	ephemeral uint32
}

// socket is a bound address, with its received connections or datagrams.
type socket[T any] struct {
	address netip.AddrPort
	arrived chan T
	closed  chan struct{}
	close   func()
}

// bind adds a socket to a table of the network. Port 0 selects a new port.
func bind[T any](n *Network, table *map[netip.AddrPort]*socket[T], address string) (*socket[T], error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: Addr(address), Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = n.nextEphemeral(at.Addr())
	}
	if (*table)[at] != nil {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: Addr(address), Err: syscall.EADDRINUSE}
	}
	if *table == nil {
		*table = map[netip.AddrPort]*socket[T]{}
	}
	s := &socket[T]{address: at, arrived: make(chan T, backlog), closed: make(chan struct{})}
	s.close = sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(*table, at)
		close(s.closed)
	})
	(*table)[at] = s
	return s, nil
}

// nextEphemeral returns an address for a client. The caller holds mu.
func (n *Network) nextEphemeral(ip netip.Addr) netip.AddrPort {
	n.ephemeral++
	return netip.AddrPortFrom(ip, uint16(1<<15+n.ephemeral%(1<<15)))
}

// deliver reports whether a socket has taken a value.
func deliver[T any](n *Network, table *map[netip.AddrPort]*socket[T], to netip.AddrPort, value T) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := (*table)[to]
	if s == nil || len(s.arrived) == backlog {
		return false
	}
	s.arrived <- value // it does not block, since all senders hold mu
	return true
}

// Listen listens for TCP. Unlike those of a Listener, accepted connections outlive the listener.
func (n *Network) Listen(address string) (net.Listener, error) {
	s, err := bind(n, &n.listeners, address)
	if err != nil {
		return nil, err
	}
	return tcpListener{s}, nil
}

// Dial is like net.Dialer's method, for TCP and UDP.
func (n *Network) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	const clientIP = "192.0.2.254"
	to, err := netip.ParseAddrPort(address)
	switch {
	case err != nil:
	case ctx.Err() != nil:
		err = ctx.Err()
	case strings.HasPrefix(network, "udp"):
		conn, err := n.ListenPacket(clientIP + ":0")
		if err != nil {
			return nil, err
		}
		return &udpConn{conn.(*packetConn), net.UDPAddrFromAddrPort(to)}, nil
	case strings.HasPrefix(network, "tcp"):
		n.mu.Lock()
		from := n.nextEphemeral(netip.MustParseAddr(clientIP))
		n.mu.Unlock()
		client, server := pipe(Addr(from.String()), Addr(address), nil)
		if deliver(n, &n.listeners, to, server) {
			return client, nil
		}
		err = syscall.ECONNREFUSED
	default:
		err = net.UnknownNetworkError(network)
	}
	return nil, &net.OpError{Op: "dial", Net: network, Addr: Addr(address), Err: err}
}

type tcpListener struct{ *socket[*Conn] }

func (l tcpListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.arrived:
		return conn, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "mem", Addr: l.Addr(), Err: net.ErrClosed}
	}
}

func (l tcpListener) Close() error {
	l.close()
	for {
		select {
		case conn := <-l.arrived:
			_ = conn.SetLinger(0) // neither fails
			_ = conn.Close()
		default:
			return nil
		}
	}
}

func (l tcpListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

// SetLinger with 0 makes Close reset the connection, as with TCP: the peer reads an error instead of io.EOF, unless that is already due.
func (c *Conn) SetLinger(seconds int) error {
	c.out.change(func() {
		if !c.out.ended {
			c.out.resets = seconds == 0
		}
	})
	return nil
}
