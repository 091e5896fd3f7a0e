package shares

import (
	"errors"
	"math"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// handshakeGrace is how long a new connection is safe from eviction once its client has sent something, so that a burst of clients
	// waits in the kernel instead of displacing each other. A silent one has a twentieth of that.
	handshakeGrace = time.Second

	// An idle connection that has received largeRequest bytes continues to read only if few others do, and waits up to largeWait for that.
	// Headers take many times their size in memory before anything is known about their sender.
	largeRequest = 16 << 10
	largeWait    = 10 * time.Second

	// maxProbes is how many health checks at once are safe from eviction, if that is at most a quarter of the connections.
	maxProbes = 4
)

// Listener accepts a bounded number of connections. A connection is idle unless it is held for a request. At a limit, a new connection
// replaces the oldest idle one of the user or address that has the most of them, or waits if there is none.
type Listener struct {
	net.Listener
	most    int
	grace   time.Duration
	large   chan struct{}      // has a token for each idle connection that reads a large request; nil means no limit
	evicted func(owner string) // may be nil
	public  *PublicListener    // nil unless it is a part of one

	probes  chan struct{} // has a token for each health check that holds its connection
	closing chan struct{} // has a token for each displaced connection that is not closed yet
	changed chan struct{} // has a token when there may be capacity
	done    chan struct{} // closed by Close
	once    sync.Once
	pacer   *pacer

	mu   sync.Mutex
	open int
	idle *pool // counts connections

	burst burst // guarded by mu; unused without a grace
}

// NewListener limits inner to most connections, but at least one. It takes ownership of inner.
func NewListener(inner net.Listener, most int) *Listener {
	return &Listener{
		Listener: inner, most: max(1, most), idle: newPool("idle", math.MaxInt64), pacer: newPacer(),
		probes:  make(chan struct{}, min(max(0, most/4), maxProbes)),
		closing: make(chan struct{}, min(max(0, most/8), 256)), changed: make(chan struct{}, 1), done: make(chan struct{}),
	}
}

// Accept waits for a connection, and for capacity for it.
func (l *Listener) Accept() (net.Conn, error) {
	l.pacer.beforeAccept()
	inner, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: inner, listener: l, wake: make(chan struct{}, 1)}
	c.idle.holder = c
	if l.evicted != nil && l.public == nil { // without a Budget, all are alike
		if at, ok := inner.RemoteAddr().(*net.TCPAddr); ok {
			c.owner = at.IP.String()
		}
	}
	for {
		victim, owner, wait, ok := l.admit(c)
		if ok {
			return c, nil
		}
		var retry <-chan time.Time
		if victim != nil && wait > 0 {
			retry = time.After(wait)
		} else if victim != nil {
			if l.displace(victim) && l.evicted != nil {
				l.evicted(owner)
			}
			continue
		} else if l.public != nil {
			l.public.cfg.Full()
		}
		select {
		case <-retry:
		case <-l.changed:
		case <-l.done:
			_ = inner.Close()
			return nil, net.ErrClosed
		}
	}
}

// admit admits a connection, or returns the connection to close in its favor, if any, and how long that one is still safe from eviction.
func (l *Listener) admit(c *conn) (victim *conn, owner string, wait time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open < l.most && l.idle.used < l.idle.limit {
		l.open++
		l.burst.admitted()
		c.opened = time.Now()
		l.idle.add(&c.idle, c.owner, 1)
		return nil, "", 0, true
	}
	if l.idle.used == 0 {
		return nil, "", 0, false
	}
	victim = l.idle.oldest().holder.(*conn)
	if l.public != nil {
		victim = l.public.spareHandshake(victim)
	}
	switch {
	case victim.served:
	case victim.hasSpoken():
		wait = l.grace - time.Since(victim.opened)
	default:
		wait = l.grace/20 - time.Since(victim.opened)
	}
	if l.grace > 0 {
		youngUntil := victim.opened.Add(burstTime)
		if victim.served { // its client may be sending the next request
			youngUntil = victim.lastUsed.Add(l.grace)
		}
		wait = max(wait, l.burst.patience(youngUntil))
	}
	if l.public != nil {
		wait = max(wait, graceOf(victim))
	}
	return victim, victim.owner, wait, false
}

// displace closes a connection for a new one. Closing waits until the goroutine that reads the connection has run, which takes long on a
// busy server. If Accept waited for each, new clients would queue in the kernel behind a flood. It reports false if the connection
// is no longer idle.
func (l *Listener) displace(c *conn) bool {
	if !c.vacateIfIdle() {
		return false
	}
	select {
	case l.closing <- struct{}{}:
		go func() {
			_ = c.Conn.Close()
			<-l.closing
		}()
	default:
		c.evict()
	}
	return true
}

// Close ends Accept. Connections stay open.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.Listener.Close()
}

// ConnState is for the http.Server.ConnState of a server without a Budget. It holds a connection for any request.
func (l *Listener) ConnState(of net.Conn, state http.ConnState) {
	c := accepted(of)
	switch {
	case c == nil:
	case state == http.StateIdle && c.holds.Load() > 0:
		c.end(true)
	case (state == http.StateActive || state == http.StateHijacked) && c.holds.Load() == 0:
		c.begin()
		c.hold("")
	}
}

// conn is an accepted connection. The methods that requests call do nothing on nil.
type conn struct {
	net.Conn
	listener *Listener
	wake     chan struct{} // has a token when Read may no longer need to wait
	holds    atomic.Int32  // admitted requests; changed under listener.mu
	received atomic.Int64  // bytes, since it last had no request
	reads    atomic.Int32  // counts up to pacedReads
	greeted  atomic.Bool   // the server has responded to the ClientHello; only for a PublicListener
	hadTurn  atomic.Bool   // since it last had no request; likewise

	// Guarded by listener.mu.
	owner    string // the account of its last request, or else its IP address
	opened   time.Time
	lastUsed time.Time // when its last admitted request ended
	idle     charge
	requests int // admitted or not
	served   bool
	large    bool // it has a token in listener.large
	closed   bool

	// Likewise, and only for a PublicListener.
	active    bool // net/http has a request of it
	headers   charge
	http1     bool        // it has had a request of that version
	retained  int64       // bytes of buffers that earlier headers have left
	leaving   int64       // its part of PublicListener.leaving
	finishing *time.Timer // see finishTimeout; may be nil
	turn      *time.Timer // ends its turn; nil without one
	writers   []*Held     // the requests that are in a write, the oldest first

	// Guarded by the Budget's mutex.
	busy   charge
	claims int // the requests that busy is for
}

type connKey struct{}

// accepted returns the conn below a server's connection, or nil.
func accepted(of net.Conn) *conn {
	if t, ok := of.(interface{ NetConn() net.Conn }); ok { // TLS
		of = t.NetConn()
	}
	c, _ := of.(*conn)
	return c
}

// hasSpoken reports whether the client of a new connection has sent anything.
func (c *conn) hasSpoken() bool { return c.received.Load() > 0 || c.greeted.Load() }

// begin counts a request, and reports whether all others on the connection have been admitted.
func (c *conn) begin() (alone bool) {
	if c == nil {
		return false
	}
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.requests++
	return c.requests-int(c.holds.Load()) == 1
}

// hold protects the connection from eviction, for a request that has begun.
func (c *conn) hold(owner string) {
	if c == nil {
		return
	}
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.owner = owner
	if c.holds.Add(1) == 1 {
		c.leaveIdle()
	}
}

// holdForOwner is hold without a change of the owner.
func (c *conn) holdForOwner() {
	c.listener.mu.Lock()
	owner := c.owner
	c.listener.mu.Unlock()
	c.hold(owner)
}

// end counts the end of a request.
func (c *conn) end(held bool) {
	if c == nil {
		return
	}
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if held {
		c.holds.Add(-1)
		c.lastUsed = time.Now()
	}
	if c.requests--; c.requests == 0 {
		c.received.Store(0)
		c.leaveIdle() // it becomes the newest
	}
	c.served = c.served || held
	if c.holds.Load() == 0 && c.idle.pool == nil && !c.closed {
		l.idle.add(&c.idle, c.owner, 1)
	}
}

// leaveIdle releases the resources that the connection holds while idle. The caller holds listener.mu.
func (c *conn) leaveIdle() {
	c.idle.release()
	c.headers.release()
	c.endTurn()
	if c.large {
		c.large = false
		<-c.listener.large // never blocks: this connection's token is there
	}
	rungroup.Notify(c.wake)
	rungroup.Notify(c.listener.changed)
}

// Read waits before it reads much for a client that has no admitted request.
func (c *conn) Read(p []byte) (int, error) {
	if c.listener.large != nil && c.mustWait() {
		if err := c.waitForTurn(); err != nil {
			return 0, err
		}
	}
	paced := int32(pacedReads)
	if l := c.listener.public; l != nil {
		l.beforeRead(c)
		paced = 1 // further turns would make the headers of a whole burst incomplete at once
	}
	n, err := c.Conn.Read(p)
	if c.holds.Load() == 0 {
		c.received.Add(int64(n))
		if n > 1 && c.reads.Load() < paced { // a listener below may return the first byte by itself
			c.reads.Add(1)
			c.listener.pacer.yield()
		}
		if l := c.listener.public; l != nil && err == nil {
			l.awaitTurn(c)
		}
	}
	return n, err
}

func (c *conn) mustWait() bool {
	if c.holds.Load() > 0 || c.received.Load() < largeRequest {
		return false
	}
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	return !c.large && !c.closed
}

func (c *conn) waitForTurn() error {
	l := c.listener
	timeout := time.NewTimer(largeWait)
	defer timeout.Stop()
	for c.mustWait() {
		select {
		case <-c.wake:
		case <-timeout.C:
			_ = c.Close() // a buffered reader may ignore one error
			return os.ErrDeadlineExceeded
		case l.large <- struct{}{}:
			l.mu.Lock()
			c.large = true
			if c.closed || c.holds.Load() > 0 {
				c.leaveIdle()
			}
			l.mu.Unlock()
		}
	}
	return nil
}

// CloseWrite closes only the direction to the client.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (c *conn) evict() { _ = c.Close() }

// Close gives the connection's place to others.
func (c *conn) Close() error {
	defer c.vacate()
	return c.Conn.Close()
}

func (c *conn) vacate() {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.leave()
}

// vacateIfIdle is vacate for a connection that was chosen for eviction, and reports false if it has been held or closed since.
func (c *conn) vacateIfIdle() bool {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	if c.closed || c.holds.Load() > 0 {
		return false
	}
	c.leave()
	return true
}

// leave gives up the connection's place. The caller holds listener.mu.
func (c *conn) leave() {
	if !c.closed {
		c.closed = true
		c.listener.open--
		if c.finishing != nil {
			c.finishing.Stop()
		}
		c.leaveIdle()
	}
}
