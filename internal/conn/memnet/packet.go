package memnet

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

type datagram struct {
	from netip.AddrPort
	data []byte
}

// ListenPacket listens for UDP. A datagram that no socket takes is lost without an error.
func (n *Network) ListenPacket(address string) (net.PacketConn, error) {
	s, err := bind(n, &n.packets, address)
	if err != nil {
		return nil, err
	}
	return &packetConn{socket: s, network: n, changed: make(chan struct{})}, nil
}

type packetConn struct {
	*socket[datagram]
	network *Network

	mu       sync.Mutex
	deadline time.Time     // of reads, since writes never wait
	changed  chan struct{} // closed and replaced when deadline changes
}

func (c *packetConn) ReadFrom(p []byte) (int, net.Addr, error) {
	for {
		c.mu.Lock()
		deadline, changed := c.deadline, c.changed
		c.mu.Unlock()
		var expired <-chan time.Time
		if !deadline.IsZero() {
			if !time.Now().Before(deadline) {
				return 0, nil, c.fail("read", os.ErrDeadlineExceeded)
			}
			expired = time.After(time.Until(deadline))
		}
		select {
		case d := <-c.arrived:
			return copy(p, d.data), net.UDPAddrFromAddrPort(d.from), nil
		case <-c.closed:
			return 0, nil, c.fail("read", net.ErrClosed)
		case <-changed:
		case <-expired:
		}
	}
}

func (c *packetConn) WriteTo(p []byte, to net.Addr) (int, error) {
	address, err := netip.ParseAddrPort(to.String())
	select {
	case <-c.closed:
		err = net.ErrClosed
	default:
	}
	if err != nil {
		return 0, c.fail("write", err)
	}
	deliver(c.network, &c.network.packets, address, datagram{c.address, bytes.Clone(p)})
	return len(p), nil
}

func (c *packetConn) Close() error {
	c.close()
	return nil
}

func (c *packetConn) LocalAddr() net.Addr            { return net.UDPAddrFromAddrPort(c.address) }
func (c *packetConn) SetDeadline(t time.Time) error  { return c.SetReadDeadline(t) }
func (*packetConn) SetWriteDeadline(time.Time) error { return nil }

func (c *packetConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.changed)
	c.deadline, c.changed = t, make(chan struct{})
	return nil
}

func (c *packetConn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: "mem", Addr: c.LocalAddr(), Err: err}
}

// udpConn is a packetConn with one peer.
type udpConn struct {
	*packetConn
	remote net.Addr
}

func (c *udpConn) Read(p []byte) (int, error) {
	for {
		if n, from, err := c.ReadFrom(p); err != nil || from.String() == c.remote.String() {
			return n, err
		}
	}
}

func (c *udpConn) Write(p []byte) (int, error) { return c.WriteTo(p, c.remote) }
func (c *udpConn) RemoteAddr() net.Addr        { return c.remote }
