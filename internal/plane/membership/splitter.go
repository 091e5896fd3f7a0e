package membership

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
)

const (
	// peerMark is the first byte of a connection between stores. Neither TLS nor HTTP begins with it.
	peerMark = 0xcb

	// firstByteTimeout and maxPending bound the connections that have not been accepted yet. A new connection evicts the oldest.
	firstByteTimeout = 10 * time.Second
	maxPending       = 1024
)

// DialFunc is the signature of net.Dialer.DialContext. Nil means TCP.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func (d DialFunc) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if d == nil {
		return (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, network, address)
	}
	return d(ctx, network, address)
}

// Peer connects to the store behind another member's Splitter.
func (d DialFunc) Peer(ctx context.Context, address string) (net.Conn, error) {
	conn, err := d.dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{peerMark}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// Splitter shares a listener between the API and the store, which must reach its peers before the API starts and after it has stopped.
// Until Peers or Secret is called, it passes all connections to the API untouched.
type Splitter struct {
	listener           net.Listener
	api, peers, secret *branch
	intake             hostnet.Intake // for the API
	loops              sync.WaitGroup
	ended              chan struct{} // closed when the listener has failed or was closed
	err                error         // set before ended is closed

	mu      sync.Mutex
	pending []net.Conn // oldest first
}

// Split starts to accept connections. The Splitter closes the listener.
func Split(listener net.Listener) *Splitter {
	s := &Splitter{listener: listener, intake: hostnet.NewIntake(), ended: make(chan struct{})}
	s.api = &branch{splitter: s, conns: make(chan net.Conn), closed: make(chan struct{})}
	s.peers = &branch{splitter: s, conns: make(chan net.Conn), closed: make(chan struct{})}
	s.secret = &branch{splitter: s, conns: make(chan net.Conn), closed: make(chan struct{})}
	s.loops.Go(s.accept)
	return s
}

// Addr returns the listener's address.
func (s *Splitter) Addr() net.Addr { return s.listener.Addr() }

// API returns the listener of the API. A member closes the API's connections until it is called, so that clients try another one.
func (s *Splitter) API() net.Listener {
	s.api.wanted.Store(true)
	return s.api
}

// Peers returns the listener of the store.
func (s *Splitter) Peers() net.Listener {
	s.peers.wanted.Store(true)
	return s.peers
}

// Secret returns the listener of the connections of package clustersecret.
func (s *Splitter) Secret() net.Listener {
	s.secret.wanted.Store(true)
	return s.secret
}

// shared reports whether the port has another user than the API.
func (s *Splitter) shared() bool { return s.peers.wanted.Load() || s.secret.wanted.Load() }

// Close closes the listener and the connections that have not been accepted.
func (s *Splitter) Close() error {
	err := errors.Join(s.api.Close(), s.peers.Close(), s.secret.Close(), s.closeListener())
	s.loops.Wait()
	return err
}

func (s *Splitter) closeListener() error {
	if err := s.listener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

func (s *Splitter) accept() {
	defer close(s.ended)
	most := max(1, min(maxPending, hostnet.MaxFiles()/4)) // the API has half of the descriptors, and the store needs some
	for {
		conn, err := s.listener.Accept()
		var temporary interface{ Temporary() bool }
		switch {
		case errors.As(err, &temporary) && temporary.Temporary(): // such as too many open files
			<-time.After(100 * time.Millisecond)
		case err != nil:
			s.err = err
			s.evict(0)
			return
		case !s.shared() && s.api.wanted.Load():
			s.api.deliver(conn, nil)
		default:
			s.evict(most - 1)
			s.mu.Lock()
			s.pending = append(s.pending, conn)
			s.mu.Unlock()
			s.loops.Go(func() { s.route(conn) })
		}
	}
}

// evict closes the oldest pending connections until at most keep are left.
func (s *Splitter) evict(keep int) {
	s.mu.Lock()
	n := max(0, len(s.pending)-keep)
	oldest := slices.Clone(s.pending[:n])
	s.pending = slices.Delete(s.pending, 0, n)
	s.mu.Unlock()
	for _, conn := range oldest {
		_ = conn.Close() // its reader notices
	}
}

func (s *Splitter) route(conn net.Conn) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pending = slices.DeleteFunc(s.pending, func(c net.Conn) bool { return c == conn })
	}()
	deadline := time.Now().Add(firstByteTimeout)
	first := make([]byte, 1)
	err := conn.SetReadDeadline(deadline)
	if err == nil {
		_, err = io.ReadFull(conn, first)
	}
	if errors.Join(err, conn.SetReadDeadline(time.Time{})) != nil {
		_ = conn.Close()
		return
	}
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()
	switch {
	case first[0] == peerMark && s.peers.wanted.Load(): // otherwise the API reports it; see WasPeer
		s.peers.deliver(conn, timeout.C)
	case first[0] == clustersecret.Mark:
		s.secret.deliver(conn, timeout.C)
	case s.intake.Admit(context.Background()):
		s.api.deliver(&replayConn{Conn: conn, unread: first}, timeout.C)
	default:
		_ = conn.Close()
	}
}

// branch is one of a Splitter's listeners.
type branch struct {
	splitter *Splitter
	wanted   atomic.Bool
	conns    chan net.Conn
	closed   chan struct{}
	closing  sync.Once
}

func (b *branch) deliver(conn net.Conn, timeout <-chan time.Time) {
	if b.wanted.Load() {
		select {
		case b.conns <- conn:
			return
		case <-b.closed:
		case <-timeout:
		}
	}
	_ = conn.Close()
}

func (b *branch) Accept() (net.Conn, error) {
	select {
	case conn := <-b.conns:
		return conn, nil
	case <-b.closed:
		return nil, net.ErrClosed
	case <-b.splitter.ended:
		return nil, b.splitter.err
	}
}

func (b *branch) Addr() net.Addr { return b.splitter.Addr() }

// Close also frees the port if only the API uses it.
func (b *branch) Close() error {
	b.closing.Do(func() { close(b.closed) })
	if b.splitter.shared() {
		return nil
	}
	return b.splitter.closeListener()
}

// replayConn returns the bytes that were read ahead before the rest.
type replayConn struct {
	net.Conn
	unread []byte
}

// NetConn gives access to the socket options.
func (c *replayConn) NetConn() net.Conn { return c.Conn }

func (c *replayConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
