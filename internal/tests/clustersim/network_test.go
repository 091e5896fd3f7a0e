package clustersim_test

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// network connects machines in memory. It behaves like TCP: data that is sent into a partition arrives when the partition
// heals, and the peers of a machine that loses power are not told.
type network struct {
	sim     *simulation
	latency time.Duration
	balance func() string // returns the host to which balancerHost passes a connection; nil if there is no load balancer

	mu        sync.Mutex
	listeners map[string]*listener // by host:port
	blocked   map[route]bool
	firewalls map[route]bool  // connections that are opened in this direction carry nothing, unlike those opened in the other
	off       map[string]bool // hosts without power
	conns     map[*conn]bool
	changed   chan struct{} // closed when a waiting dial may be able to finish
}

// route is one direction between two hosts.
type route struct{ from, to string }

const (
	anyHost      = "*" // in a route
	balancerHost = "10.0.3.1"
)

// in reports whether a set has the route, by itself or with anyHost at one end.
func (r route) in(set map[route]bool) bool {
	return set[r] || set[route{r.from, anyHost}] || set[route{anyHost, r.to}]
}

func newNetwork(s *simulation, latency time.Duration) *network {
	return &network{
		sim: s, latency: latency, listeners: map[string]*listener{}, blocked: map[route]bool{}, off: map[string]bool{},
		firewalls: map[route]bool{}, conns: map[*conn]bool{}, changed: make(chan struct{}),
	}
}

// block drops the packets of routes until heal.
func (n *network) block(routes ...route) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range routes {
		n.blocked[r] = true
	}
}

// separate blocks both directions between host and each of others.
func (n *network) separate(host string, others ...string) {
	for _, other := range others {
		if other != host {
			n.block(route{host, other}, route{other, host})
		}
	}
}

// closePort drops the packets of all connections, new or established, that some hosts open to host, until heal.
func (n *network) closePort(host string, from ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range from {
		n.firewalls[route{other, host}] = true
	}
}

func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.blocked)
	clear(n.firewalls)
	n.resume()
}

// unblock heals only some routes.
func (n *network) unblock(routes ...route) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range routes {
		delete(n.blocked, r)
	}
	n.resume()
}

// passes reports whether packets get from one host to another.
func (n *network) passes(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !route{from, to}.in(n.blocked)
}

func (n *network) resume() {
	n.wake()
	for c := range n.conns {
		c.flush()
	}
}

func (n *network) wake() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// peerOf returns the host to which host has most recently opened a connection that is still open.
func (n *network) peerOf(host string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var newest *conn
	for c := range n.conns {
		outgoing := c.client && c.from == host && !c.lost
		if outgoing && (newest == nil || c.opened.After(newest.opened)) {
			newest = c
		}
	}
	if newest == nil {
		return ""
	}
	return newest.to
}

// sockets is the network as one process sees it.
type sockets struct {
	net    *network
	host   string
	killed bool // guarded by net.mu
}

// attach powers a host on and gives a new process its sockets.
func (n *network) attach(host string) *sockets {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.off, host)
	n.wake()
	return &sockets{net: n, host: host}
}

// keepAlive is how long TCP keep-alive probes take to find that the other end of a connection is gone.
const keepAlive = 45 * time.Second

// kill disconnects the process permanently. Its peers see their connections close: at once, or after keepAlive if the
// machine has lost power.
func (s *sockets) kill(powerLoss bool) {
	n := s.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.killed {
		return
	}
	s.killed, n.off[s.host] = true, powerLoss
	n.wake()
	for addr, l := range n.listeners {
		if l.owner == s {
			delete(n.listeners, addr)
		}
	}
	for c := range n.conns {
		switch {
		case c.owner != s:
		case powerLoss:
			c.queue, c.lost, c.peer.lost, c.closed = nil, true, true, true
			delete(n.conns, c)
			_ = c.peer.out.Close()
			time.AfterFunc(keepAlive, func() { _ = c.out.Close() })
		default:
			c.close()
		}
	}
}

func (s *sockets) listen(port string) net.Listener {
	l := &listener{owner: s, addr: net.JoinHostPort(s.host, port), backlog: make(chan *conn, 128), closed: make(chan struct{})}
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.net.listeners[l.addr] = l
	return l
}

// dialTimeout is how long a kernel tries to connect.
const dialTimeout = 30 * time.Second

func (s *sockets) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	n := s.net
	if host == balancerHost {
		host = n.balance()
		addr = net.JoinHostPort(host, port)
	}
	out, back := route{s.host, host}, route{host, s.host}
	if n.latency > 0 {
		sleep(ctx, 2*n.latency)
	}
	for ctx.Err() == nil {
		n.mu.Lock()
		reachable := !n.off[host] && !out.in(n.blocked) && !back.in(n.blocked) && !out.in(n.firewalls)
		if s.killed || reachable {
			defer n.mu.Unlock()
			return s.connect(n.listeners[addr])
		}
		changed := n.changed
		n.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
}

// connect is called with net.mu held.
func (s *sockets) connect(l *listener) (net.Conn, error) {
	if s.killed || l == nil || len(l.backlog) == cap(l.backlog) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	clientIn, serverOut := memnet.Pipe()
	serverIn, clientOut := memnet.Pipe()
	client := &conn{Conn: clientIn, out: clientOut, owner: s, route: route{s.host, l.owner.host}, client: true, opened: time.Now()}
	server := &conn{Conn: serverIn, out: serverOut, owner: l.owner, route: route{l.owner.host, s.host}}
	client.peer, server.peer = server, client
	s.net.conns[client], s.net.conns[server] = true, true
	l.backlog <- server
	return client, nil
}

type listener struct {
	owner   *sockets
	addr    string
	backlog chan *conn
	closed  chan struct{}
	once    sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	n := l.owner.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.addr] == l {
		delete(n.listeners, l.addr)
	}
	l.once.Do(func() { close(l.closed) })
	for {
		select {
		case c := <-l.backlog:
			c.close()
		default:
			return nil
		}
	}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(l.addr)) }

// conn is one end of a connection. Each direction has its own pipe, so that closing one end does not reach the other through a partition.
type conn struct {
	net.Conn // incoming data
	route
	out    net.Conn
	owner  *sockets
	peer   *conn
	client bool
	opened time.Time

	// Guarded by the network's mutex.
	queue  []packet
	timer  *time.Timer
	closed bool
	lost   bool // one of the two machines has lost power
}

// packet is data in flight. Without data it closes the connection.
type packet struct {
	due  time.Time
	data []byte
}

func (c *conn) Write(p []byte) (int, error) {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	if c.closed {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: net.ErrClosed}
	}
	if len(p) > 0 {
		c.send(bytes.Clone(p))
	}
	return len(p), nil
}

func (c *conn) Close() error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.close()
	return c.Conn.Close()
}

func (c *conn) close() {
	if !c.closed {
		c.closed = true
		c.send(nil)
	}
}

func (c *conn) send(data []byte) {
	n := c.owner.net
	c.queue = append(c.queue, packet{time.Now().Add(n.latency), data})
	if len(c.queue) == 1 {
		if c.stalled() {
			n.sim.count(packetsHeld, 1)
		}
		c.flush()
	}
}

func (c *conn) stalled() bool {
	opened := c.route
	if !c.client {
		opened = c.peer.route
	}
	return c.in(c.owner.net.blocked) || opened.in(c.owner.net.firewalls)
}

// flush delivers the packets that are due, and sets the timer for the next one.
func (c *conn) flush() {
	n := c.owner.net
	for len(c.queue) > 0 && !c.stalled() {
		next := c.queue[0]
		if wait := time.Until(next.due); wait > 0 {
			if c.timer == nil {
				c.timer = time.AfterFunc(wait, func() {
					n.mu.Lock()
					defer n.mu.Unlock()
					c.flush()
				})
			} else {
				c.timer.Reset(wait)
			}
			return
		}
		c.queue = c.queue[1:]
		if next.data != nil {
			_, _ = c.out.Write(next.data) // fails if the peer is gone, and the data is lost with it
		} else {
			_ = c.out.Close()
			delete(n.conns, c)
		}
	}
}

func (c *conn) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.ParseIP(c.from)} }
func (c *conn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.to)} }
