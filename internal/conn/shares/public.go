package shares

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// headerFactor is how many times their size headers can take in memory, if each is only a few bytes long.
	headerFactor = 24

	freeBytes  = 512     // of headers, which the cost of a connection includes
	helloBytes = 2 << 10 // of a TLS ClientHello with a post-quantum key, which that cost includes too

	// A connection that has received turnBytes needs a turn to parse them, which ends with its headers or after turnTime. Otherwise, a
	// burst of complete requests could be half parsed all at once, and evict each other. Turns suffice for headers of turnSize to take a
	// quarter of their pool.
	turnBytes = 2 << 10
	turnSize  = 8 << 10
	turnTime  = 10 * time.Millisecond

	// A connection whose last handler has returned is safe from eviction while net/http sends the end of the response: for finishGrace
	// until it reports the connection as idle, and for flushGrace after that, since HTTP/2 does so before it has flushed its buffer.
	finishGrace = 5 * time.Second
	flushGrace  = handshakeGrace / 4

	// finishTimeout closes a connection on which net/http has had a request, but no handler, for that long. Its client then withholds the
	// rest of a body, or does not read.
	finishTimeout = time.Minute

	// servedOwner owns the idle connections that have had a request, so that a flood of silent ones displaces at most half of them.
	servedOwner = "served"
)

// PublicConfig holds the limits of a PublicListener.
type PublicConfig struct {
	Connections int
	HeaderBytes int   // the server's MaxHeaderBytes
	Memory      int64 // for headers that are incomplete, and half as much again for responses that their clients do not read
	TLS         bool  // the server begins each connection with a handshake

	Evicted func(limit string) // is told the reason of each eviction
	Full    func()             // is called when a new connection has to wait, because all others have a request
}

// PublicListener is a Listener for a server that does not know who its clients are. It ignores their addresses, which are all the same
// behind a load balancer, and which a listener for the PROXY protocol has to wait for. At each limit, what has waited longest gives way.
//
// The server must use its ConnState and ConnContext, and call [Hold] for each request.
type PublicListener struct {
	*Listener
	cfg   PublicConfig
	turns chan struct{} // has a token for each connection that has a turn

	// Guarded by mu.
	headers  *pool               // charges the connections that are not held for what they have received
	unread   *pool               // charges the writes in progress
	leaving  int64               // the charges of evicted connections whose goroutines have not yet run and freed their headers
	trimming bool                // a call of trimWrites is scheduled
	bare     map[*tls.Conn]*conn // the TLS connections of the inner listener, which net/http must see as they are
}

// NewPublicListener limits inner, and takes ownership of it.
func NewPublicListener(inner net.Listener, cfg PublicConfig) *PublicListener {
	l := &PublicListener{Listener: NewListener(inner, cfg.Connections), cfg: cfg, bare: map[*tls.Conn]*conn{}}
	l.headers = newPool("headers", max(cfg.Memory, 2*l.maxHeaderCost()))
	l.turns = make(chan struct{}, max(1, l.headers.limit/4/(turnSize*headerFactor)))
	l.unread = newPool("responses", cfg.Memory/2)
	l.grace, l.public = handshakeGrace, l
	l.evicted = func(string) { cfg.Evicted("connections") }
	return l
}

// Accept waits for a connection, and for capacity for it.
func (l *PublicListener) Accept() (net.Conn, error) {
	wrapped, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := wrapped.(*conn)
	secure, isBare := c.Conn.(*tls.Conn)
	if inner, ok := c.Conn.(describesTLS); ok && !isBare && !l.cfg.TLS {
		return securedConn{conn: c, describesTLS: inner}, nil
	}
	if !isBare {
		return c, nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.bare[secure] = c
	return secure, nil
}

// describesTLS is how net/http sets Request.TLS for a connection that is no tls.Conn.
type describesTLS interface{ ConnectionState() tls.ConnectionState }

// securedConn keeps that method of the inner listener's connection.
type securedConn struct {
	*conn
	describesTLS
}

// NetConn is for accepted.
func (c securedConn) NetConn() net.Conn { return c.conn }

func (l *PublicListener) find(of net.Conn) *conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if secure, ok := of.(*tls.Conn); ok && l.bare[secure] != nil {
		return l.bare[secure]
	}
	return accepted(of)
}

// ConnContext is for http.Server.ConnContext.
func (l *PublicListener) ConnContext(ctx context.Context, of net.Conn) context.Context {
	return context.WithValue(ctx, publicKey{}, l.find(of))
}

type publicKey struct{}

// ConnState is for http.Server.ConnState.
func (l *PublicListener) ConnState(of net.Conn, state http.ConnState) {
	c := l.find(of)
	if c == nil {
		return
	}

	secure, isBare := c.Conn.(*tls.Conn)
	switch {
	case state == http.StateHijacked && !isBare:
		c.holdForOwner() // until it is closed, which may be after its handler has returned
	case state == http.StateHijacked, state == http.StateClosed: // nothing reports when a bare connection is closed after a hijack
		c.vacate()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	switch state {
	case http.StateActive:
		c.active, c.lastUsed = true, time.Now()
		c.awaitFinish()
	case http.StateIdle:
		c.active, c.lastUsed = false, time.Now()
		c.retain(c.received.Swap(0))
		c.hadTurn.Store(false)
		c.headers.release()
		l.charge(c)
		rungroup.Notify(l.changed)
	case http.StateHijacked, http.StateClosed:
		delete(l.bare, secure)
		l.leaving, c.leaving = l.leaving-c.leaving, 0
	}
}

// awaitFinish starts finishTimeout again. The caller holds listener.mu.
func (c *conn) awaitFinish() {
	switch {
	case c.closed:
	case c.finishing != nil:
		c.finishing.Reset(finishTimeout)
	default:
		c.finishing = time.AfterFunc(finishTimeout, func() {
			c.listener.mu.Lock()
			stuck := c.active && time.Since(c.lastUsed) >= finishTimeout
			c.listener.mu.Unlock()
			if stuck && c.vacateIfIdle() {
				_ = c.Conn.Close()
			}
		})
	}
}

// spareHandshake returns the connection to evict instead of victim, or victim. A client whose first request is on its way would fail, while
// one that has been served only has to connect again. The caller holds mu.
func (l *PublicListener) spareHandshake(victim *conn) *conn {
	isArriving := !victim.served && victim.hasSpoken() && time.Since(victim.opened) < 2*burstTime
	if served := l.idle.accounts[servedOwner]; isArriving && served != nil {
		if oldest := served.oldest().holder.(*conn); !oldest.active {
			return oldest
		}
	}
	return victim
}

// graceOf returns how long an idle connection is still safe from eviction because of its last request. The caller holds mu.
func graceOf(c *conn) time.Duration {
	if c.active {
		return finishGrace - time.Since(c.lastUsed)
	}
	return flushGrace - time.Since(c.lastUsed)
}

func (l *PublicListener) maxHeaderCost() int64 { return int64(l.cfg.HeaderBytes) * headerFactor }

// beforeRead charges a connection for what it has received without completing a request, and evicts the oldest such connections while they
// take too much. A client that sends large headers quickly therefore gets through, however many others never finish theirs.
func (l *PublicListener) beforeRead(c *conn) {
	for c.holds.Load() == 0 && c.received.Load() > freeBytes {
		victim, wait := l.chargeHeaders(c)
		switch {
		case wait:
			time.Sleep(10 * time.Millisecond)
		case victim == nil:
			return
		default:
			_ = victim.Conn.Close()
			l.cfg.Evicted(l.headers.name)
		}
	}
}

// awaitTurn waits at most once for each request, before the server sees what has been read.
func (l *PublicListener) awaitTurn(c *conn) {
	if c.received.Load() <= turnBytes || c.hadTurn.Swap(true) {
		return
	}
	l.turns <- struct{}{}

	l.mu.Lock()
	defer l.mu.Unlock()
	c.endTurn() // the previous request may have had no handler
	c.turn = time.AfterFunc(turnTime, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		c.endTurn()
	})
	if c.closed || c.holds.Load() > 0 {
		c.endTurn()
	}
}

// endTurn does nothing without a turn. The caller holds listener.mu.
func (c *conn) endTurn() {
	if c.turn != nil {
		c.turn.Stop()
		c.turn = nil
		<-c.listener.public.turns // never blocks: this connection's token is there
	}
}

// chargeHeaders returns a connection that has lost its place and must be closed, if any, or whether to wait before reading more.
func (l *PublicListener) chargeHeaders(c *conn) (victim *conn, wait bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.closed || c.holds.Load() > 0 {
		return nil, false
	}
	if l.leaving > l.headers.limit/2 {
		return nil, true
	}
	l.charge(c)
	if l.headers.used <= l.headers.limit {
		return nil, false
	}

	// The oldest may be about to begin a handler, or to send the end of a response.
	victim = l.headers.oldest().holder.(*conn)
	sinceUse := time.Since(victim.lastUsed)
	isInUse := (victim.active && sinceUse < handshakeGrace) || (victim.served && sinceUse < flushGrace)
	if isInUse {
		return nil, true
	}
	victim.leaving = victim.headers.amount
	l.leaving += victim.leaving
	victim.leave()
	return victim, false
}

// charge updates what a connection that is not held pays for its headers. The caller holds mu.
func (l *PublicListener) charge(c *conn) {
	received := c.received.Load()
	needsNone := received <= freeBytes && c.retained == 0
	if needsNone || c.closed || c.holds.Load() > 0 {
		return
	}
	if c.headers.pool == nil {
		c.headers.holder = c
		l.headers.add(&c.headers, "", 0)
	}
	c.headers.resize(min(c.retained+received*headerFactor, l.maxHeaderCost()))
}

// retain records that a request had headers of up to that size. An HTTP/2 connection keeps a buffer for the largest field that has spanned
// frames, which has grown by doubling. The caller holds listener.mu.
func (c *conn) retain(size int64) {
	if size > largeRequest && !c.http1 {
		c.retained = max(c.retained, 2*min(size, int64(c.listener.public.cfg.HeaderBytes)))
	}
}

// Write discounts a TLS connection's ClientHello once the server responds to it. No header can have arrived before that.
func (c *conn) Write(p []byte) (int, error) {
	l := c.listener.public
	if l != nil && l.cfg.TLS && !c.greeted.Swap(true) {
		l.mu.Lock()
		c.received.Store(max(0, c.received.Load()-helloBytes))
		c.headers.release()
		l.mu.Unlock()
	}
	return c.Conn.Write(p)
}
