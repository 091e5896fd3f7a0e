package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// Listen listens on a TCP port of the unit's Needs.Ports, at its UnitStatus.Address. It is only for Runner.Run. The listener
// is closed when the context of Run is canceled, and the connections that it has accepted when Run returns.
func (t *Task[U]) Listen(name string) (net.Listener, error) {
	a := t.attempt
	socket, err := a.bind(Port{Name: name})
	if err != nil {
		return nil, fmt.Errorf("agent: Listen: %w", err)
	}
	context.AfterFunc(a.ctx, func() { _ = socket.Close() }) // the unit may have closed it
	return &unitListener{socket.(net.Listener), &a.sockets}, nil
}

// ListenPacket is [Task.Listen] for a UDP port. When the context of Run is canceled, the socket's read deadline expires, so that a unit can
// still send, or set another. The socket is closed when Run returns.
func (t *Task[U]) ListenPacket(name string) (net.PacketConn, error) {
	socket, err := t.attempt.bind(Port{Name: name, UDP: true})
	if err != nil {
		return nil, fmt.Errorf("agent: ListenPacket: %w", err)
	}
	conn := socket.(net.PacketConn)
	context.AfterFunc(t.attempt.ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) }) // fails only if it is closed
	return conn, nil
}

var errNotRunning = errors.New("only Runner.Run may listen, until it returns")

func (a *attempt) bind(port Port) (io.Closer, error) {
	if a.binding.running.Load() != a {
		return nil, errNotRunning
	}
	_, host, number, err := a.find(port.Name, port.UDP)
	if err != nil {
		return nil, err
	}
	socket, err := a.ports.machine.bind(host.bindAddress(number), port.UDP)
	if err != nil {
		return nil, err
	}
	if !a.sockets.add(socket) {
		return nil, errNotRunning
	}
	a.sockets.ports.Store(port.Name, true)
	return socket, nil
}

func (a *attempt) hasPorts() bool { return len(portsOf(a.binding.status(a.unit))) > 0 }

// find returns a port of the attempt, and its location on the machine.
func (a *attempt) find(name string, udp bool) (Port, portHost, uint16, error) {
	s := a.binding.status(a.unit)
	i := slices.IndexFunc(portsOf(s), func(p Port) bool { return p.Name == name && p.UDP == udp })
	if i < 0 {
		protocol := "TCP"
		if udp {
			protocol = "UDP"
		}
		return Port{}, portHost{}, 0, fmt.Errorf("the unit has no %s port %q: declare it in Needs.Ports", protocol, name)
	}
	port := portsOf(s)[i]
	if assigned := a.ports.assigned.Load(); assigned != nil && assigned.numbers[name] != 0 {
		return port, a.ports.machine.hostFor(port, assigned.host), assigned.numbers[name], nil
	}
	address, err := netip.ParseAddrPort(s.Address(name)) // the attempt is adopted
	if err != nil {
		return Port{}, portHost{}, 0, fmt.Errorf("the port %s has no address: %w", name, err)
	}
	return port, a.ports.machine.hostAt(address.Addr()), address.Port(), nil
}

// openSockets holds the sockets of an attempt. They are closed when it ends, as a process's sockets are when it exits.
type openSockets struct {
	since time.Time   // when Runner.Run was called
	ports syncmap.Map // the names of the ports that the attempt has bound

	mu     sync.Mutex
	all    map[io.Closer]bool
	closed bool
}

func (s *openSockets) open() (closeAll func()) {
	s.since = time.Now()
	return s.close
}

// add reports false, and closes the socket, if the attempt has ended.
func (s *openSockets) add(socket io.Closer) bool {
	s.mu.Lock()
	closed := s.closed
	if !closed {
		if s.all == nil {
			s.all = map[io.Closer]bool{}
		}
		s.all[socket] = true
	}
	s.mu.Unlock()
	if closed {
		_ = socket.Close()
	}
	return !closed
}

func (s *openSockets) remove(socket io.Closer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, socket)
}

func (s *openSockets) close() {
	s.mu.Lock()
	open := s.all
	s.all, s.closed = nil, true
	s.mu.Unlock()
	for socket := range open {
		_ = socket.Close() // the unit may have closed it
	}
}

// unitListener adds its connections to an attempt's sockets.
type unitListener struct {
	net.Listener
	sockets *openSockets
}

func (l *unitListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.sockets.add(conn) {
		return nil, net.ErrClosed
	}
	return &acceptedConn{conn.(halfCloser), l.sockets}, nil
}

// halfCloser is a TCP connection, or one in memory.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

type acceptedConn struct {
	halfCloser
	sockets *openSockets
}

func (c *acceptedConn) Close() error {
	c.sockets.remove(c.halfCloser)
	return c.halfCloser.Close()
}
