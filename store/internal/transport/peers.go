package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/store/internal/turns"
)

const peerProtocol = "keelson-store"

// Config configures a member's connections to the others. All functions may be called at any time.
type Config struct {
	Self     Peer
	Peers    []Peer                                                   // fallbacks for the addresses in Members
	Alone    bool                                                     // there are no other members, and no connections are accepted
	Listener net.Listener                                             // closed with the connections; nil means TCP at Self.Addr
	Dial     func(ctx context.Context, addr string) (net.Conn, error) // nil means TCP
	TLS      *tls.Config                                              // nil means none
	Logger   *zap.Logger
	Members  func() []Peer                                   // the members that may connect, and their addresses
	Cluster  func() uint64                                   // the cluster's ID, or 0 while it is unknown
	Failed   func() error                                    // why Raft's messages must no longer be sent; nil if they may
	Held     func() bool                                     // whether Raft gets no connections yet
	Screen   func(request any) error                         // why an incoming Raft request or a vote request must be blocked; may be nil
	Describe func(asker string) []byte                       // the response to a query
	Handler  Handler                                         // of calls
	Loops    *sync.WaitGroup                                 // tracks the goroutines: wait for it after Close
	Called   func(member string, began time.Time, err error) // is called after each call; may be nil
}

// Peer is a member: its name and the address at which the others reach it.
type Peer struct{ Name, Addr string }

// Peers manages a member's connections to the others. Raft's connections and the store's own arrive on one port.
type Peers struct {
	listen net.Listener
	dialer func(ctx context.Context, addr string) (net.Conn, error)
	tls    *tls.Config
	logger *zap.SugaredLogger
	cfg    Config

	addr    atomic.Pointer[string] // as given to Listen
	open    atomic.Bool            // the member can respond
	founded atomic.Uint64          // see hello
	raft    chan net.Conn          // accepted for Raft
	closed  chan struct{}
	loops   *sync.WaitGroup

	application chan net.Conn // accepted for AcceptApplication

	certificates *certificates // nil without TLS

	dials      turns.ByKey // by address
	handshakes handshakes
	vouches    vouches // the members that others vouch for

	mu     sync.Mutex
	ended  bool
	warned time.Time // when a rejected connection was last logged
	silent map[string]silence
	conns  map[net.Conn]Peer // with the dialed peer; zero for accepted connections
	found  map[string]sighting
	links  map[string]*Link
	dialed map[string]error // the result of the last attempt to connect to each member
}

// New starts accepting connections, but responds to none until Admit is called.
func New(cfg Config) (*Peers, error) {
	p := &Peers{
		cfg: cfg, loops: cfg.Loops, silent: map[string]silence{}, dialed: map[string]error{},
		logger: cfg.Logger.Named("peers").Sugar(), raft: make(chan net.Conn), closed: make(chan struct{}),
		conns: map[net.Conn]Peer{}, found: map[string]sighting{}, links: map[string]*Link{}, application: make(chan net.Conn),
	}
	if cfg.Alone {
		return p, nil
	}
	listener := cfg.Listener
	if listener == nil {
		var err error
		if listener, err = net.Listen("tcp", p.cfg.Self.Addr); err != nil {
			return nil, fmt.Errorf("the address of %q in Peers, where it listens as there is no Listener: %w", p.cfg.Self.Name, err)
		}
	}
	p.Listen(cfg.Self.Addr, listener, cfg.Dial, cfg.TLS)
	return p, nil
}

// Listen starts to accept connections. New calls it unless Config.Alone is set. Call it once, before there are other members and before Close.
func (p *Peers) Listen(addr string, listener net.Listener, dial func(context.Context, string) (net.Conn, error), config *tls.Config) {
	p.addr.Store(&addr)
	p.listen, p.dialer = listener, dial
	if config != nil {
		p.tls = config.Clone()
		p.tls.MinVersion = tls.VersionTLS13
		p.tls.ClientAuth = tls.RequireAndVerifyClientCert
		p.tls.InsecureSkipVerify = false
		p.tls.NextProtos = []string{peerProtocol}
		p.tls.SessionTicketsDisabled = true // each connection presents its certificate
		p.certificates = inspectCertificates(p.cfg.Self.Name, p.tls)
	}
	if p.dialer == nil {
		p.dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&net.Dialer{Timeout: handshakeTimeout}).DialContext(ctx, "tcp", addr)
		}
	}
	if err := p.CheckTLS(); err != nil {
		p.logger.Warn(err)
	}
	p.loops.Go(p.accept)
}

// Admit starts serving the other members. founded is the ID of the set of founders that this member belonged to, or 0 for none.
func (p *Peers) Admit(founded uint64) {
	p.founded.Store(founded)
	p.open.Store(true)
}

func (p *Peers) accept() {
	for {
		conn, err := p.listen.Accept()
		if err != nil {
			select {
			case <-p.closed:
				return
			case <-time.After(100 * time.Millisecond): // such as too many open files
			}
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		if !p.open.Load() { // the others retry, instead of waiting here while files are read
			_ = conn.Close()
			continue
		}
		h, victim := p.handshakes.admit(conn, p.cfg.Members())
		if victim != nil {
			_ = victim.Close() // the goroutine that serves it notices
		}
		if !p.own(h, Peer{}) {
			_ = conn.Close()
			return
		}
		p.loops.Go(func() { p.serve(h) })
	}
}

func (p *Peers) own(conn net.Conn, dialed Peer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		p.conns[conn] = dialed
	}
	return !p.ended
}

// spawn runs f as one of the loops, unless Close was called.
func (p *Peers) spawn(f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		p.loops.Go(f)
	}
	return !p.ended
}

func (p *Peers) disown(conn net.Conn) {
	p.mu.Lock()
	delete(p.conns, conn)
	p.mu.Unlock()
	_ = conn.Close()
}

// serve performs the handshake of an accepted connection, and passes the connection to its consumer.
func (p *Peers) serve(raw *handshake) {
	conn, kind, name, err := p.welcome(raw)
	if err == nil && kind == helloQuery {
		p.respond(conn, name) // counts as a handshake, since these are bounded in number
	}
	p.handshakes.done(raw)
	if err != nil {
		p.disown(raw)
		p.refused(raw.RemoteAddr(), err)
		return
	}
	if kind == helloQuery || (kind == helloRaft && p.held()) {
		p.disown(raw)
		return
	}
	p.handshakes.settle(name, raw.RemoteAddr())
	if kind == helloApplication {
		p.offer(&ownedConn{Conn: conn, release: func() { p.disown(raw) }})
		return
	}
	if kind == helloRaft {
		select {
		case p.raft <- &raftConn{&ownedConn{Conn: conn, release: func() { p.disown(raw) }}, p.cfg.Failed}:
		case <-p.closed:
			p.disown(raw)
		}
		return
	}
	serveLink(conn, name, p)
	p.disown(raw)
}

func (p *Peers) held() bool { return p.cfg.Held != nil && p.cfg.Held() }

func (p *Peers) knows(name string) bool {
	return slices.ContainsFunc(p.cfg.Members(), func(m Peer) bool { return m.Name == name }) || p.vouches.has(name)
}

// To returns the link to a member.
func (p *Peers) To(name string) *Link {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.links[name]
	if l == nil {
		l = &Link{peers: p, name: name}
		p.links[name] = l
	}
	return l
}

func (p *Peers) Find(match func(Peer) bool) (Peer, error) {
	members := p.cfg.Members()
	if i := slices.IndexFunc(members, match); i >= 0 {
		return members[i], nil
	}
	return Peer{}, errors.New("no such member")
}

func (p *Peers) Close() {
	p.mu.Lock()
	if p.ended {
		p.mu.Unlock()
		return
	}
	p.ended = true
	conns := make([]net.Conn, 0, len(p.conns))
	for c := range p.conns {
		conns = append(conns, c)
	}
	p.mu.Unlock()
	close(p.closed)
	if p.listen != nil {
		_ = p.listen.Close()
	}
	for _, c := range conns {
		_ = c.Close()
	}
}

// ownedConn is a connection that removes itself from its Peers when it is closed.
type ownedConn struct {
	net.Conn
	release func()
}

func (c *ownedConn) Close() error {
	c.release()
	return nil
}

// stream is the stream layer that gives Raft's transport its connections.
type stream struct{ peers *Peers }

var _ raft.StreamLayer = stream{}

func (s stream) Accept() (net.Conn, error) {
	select {
	case conn := <-s.peers.raft:
		return conn, nil
	case <-s.peers.closed:
		return nil, net.ErrClosed
	}
}

func (s stream) Close() error   { return nil } // the member closes its peers
func (s stream) Addr() net.Addr { return peerAddr(s.peers.cfg.Self.Addr) }

// Dial implements raft.StreamLayer. Its address is a member's name: see send.go.
func (s stream) Dial(name raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if s.peers.held() {
		return nil, errHeld
	}
	to, err := s.peers.Find(func(p Peer) bool { return p.Name == string(name) })
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.peers.dial(ctx, to, helloRaft)
	if err != nil {
		return nil, err
	}
	return &raftConn{conn, s.peers.cfg.Failed}, nil
}

// raftConn is a connection for Raft, whose messages make promises about the disk: a term, a vote, entries. Once the disk has failed, Raft
// is told that all is well until it has stopped (see raftlog.Log). Its messages must then not be delivered: it may have responded with a
// term that is not stored, and it sends an empty entry in place of an unreadable one.
type raftConn struct {
	net.Conn
	failed func() error
}

// Write implements net.Conn. Raft writes a message when it is complete, or as soon as it exceeds a buffer, so nothing that is produced
// after a failure is sent.
func (c *raftConn) Write(p []byte) (int, error) {
	if err := c.failed(); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

type peerAddr string

func (peerAddr) Network() string  { return "keelson" }
func (a peerAddr) String() string { return string(a) }
