package shares

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/stack"
)

// Kind describes how long a request lasts, and which resources it needs meanwhile.
type Kind int

const (
	// Request ends by itself.
	Request Kind = iota
	// Watch lasts as long as its client wants.
	Watch
	// Relay is a stream that is passed on over a second connection: logs, exec or a proxied request.
	Relay
	// Dialog is a stream that reads its body as it arrives. A machine has one, so it is not charged for a buffer of the body.
	Dialog
	// GatewayDial is a Relay for a gateway's clients. Those have a pool of their own, so they neither displace watches nor give way to them.
	GatewayDial
)

// flushTimeout is how long a client may take to read the last bytes of a response.
const flushTimeout = time.Minute

// Claim is the part of a Budget that one request holds.
type Claim struct {
	budget *Budget
	conn   *conn // nil on a listener that the application provides
	cost   int64
	window int64 // the part of cost that buffers the body
	http2  bool

	// Owned by the request's goroutine.
	taken, admitted bool
	probing         bool // it has a token in its listener's probes
	account         Account
	exempt          bool // it is an administrator's request, and not a stream

	// Guarded by budget.mu.
	memory, more, relay charge
	response

	// ending keeps evict from using the ResponseWriter after its handler has returned.
	ending  sync.Mutex
	writer  http.ResponseWriter // nil once the handler has returned
	cancel  context.CancelFunc
	evicted bool
}

type claimKey struct{}

// Handler gives each request a Claim, and releases it when the response has been sent.
func (b *Budget) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		stack.GrowFor(r) // this costs less here than in the API server, where more frames would move
		ctx, cancel := context.WithCancel(r.Context())
		c := &Claim{budget: b, cost: costOf(r) + windowOf(r), window: windowOf(r), http2: r.ProtoMajor == 2, writer: w, cancel: cancel}
		c.conn, _ = ctx.Value(connKey{}).(*conn)
		alone := c.conn.begin()
		defer c.close()
		next.ServeHTTP(w, r.WithContext(context.WithValue(ctx, claimKey{}, c)))
		c.Release(true)
		if c.http2 && !c.exempt {
			c.flush(r, alone)
		}
	})
}

// costOf estimates the memory that a request holds before its body is read. Selectors in the query grow when they are parsed.
func costOf(r *http.Request) int64 {
	cost := requestCost + 2*len(r.URL.Path) + 16*len(r.URL.RawQuery)
	if r.ContentLength > 0 {
		cost += deepStackCost
	}
	for name, values := range r.Header {
		for _, v := range values {
			cost += 96 + len(name) + len(v)
		}
	}
	return int64(cost)
}

// windowOf returns how much of a request's body the server may buffer.
func windowOf(r *http.Request) int64 {
	switch {
	case r.ProtoMajor != 2:
		return 0
	case r.ContentLength < 0:
		return streamWindow
	}
	return min(r.ContentLength, streamWindow)
}

// Take returns the Claim of a request from the network, to the first caller. A handler that is called within that request gets nil.
func Take(ctx context.Context) *Claim {
	c, _ := ctx.Value(claimKey{}).(*Claim)
	if c == nil || c.taken {
		return nil
	}
	c.taken = true
	return c
}

// Admit charges the request to an account. The error reports which limit was reached and what to do about it. From now on the request's
// context is canceled if it has to give way to another account.
func (c *Claim) Admit(a Account, kind Kind) error {
	if c == nil {
		return nil
	}
	b := c.budget
	c.account, c.exempt = a, a.Class == Administrator && kind == Request
	var evicted []eviction
	var err error
	b.mu.Lock()
	full := c.charge(kind, &evicted)
	if full != nil {
		c.memory.release()
		c.relay.release()
		err = b.limitError(full, a)
	}
	b.mu.Unlock()
	b.evict(evicted)
	if err != nil {
		b.report(full.name, a.Name)
		return err
	}
	c.admitted = true
	c.conn.hold(a.Name)
	return nil
}

// HoldForProbe protects the connection of a health check from eviction, although no account pays for it. Any client can send one, so it
// does nothing while maxProbes others are protected.
func (c *Claim) HoldForProbe() {
	if c == nil || c.conn == nil || c.admitted {
		return
	}
	select {
	case c.conn.listener.probes <- struct{}{}:
		c.probing = true
		c.conn.holdForOwner()
	default:
	}
}

// charge returns the pool that has no capacity for the request, or nil. The caller holds mu.
func (c *Claim) charge(kind Kind, evicted *[]eviction) *pool {
	if c.exempt {
		return nil
	}
	b, a := c.budget, c.account
	if a.Class != Administrator {
		c.memory.holder, c.relay.holder = c, c
	}
	memory, cost, connections := b.streams, c.cost, b.connections.share
	switch {
	case kind == Request: // a user whose watches are at their limit can still write
		memory, connections = b.requests, connections+b.connections.limit/8
	case kind == GatewayDial:
		memory = b.gatewayDials
	case a.Class == Machine && kind == Dialog:
		memory, cost = b.machineStreams, cost-c.window
	case a.Class == Machine:
		memory = b.machineStreams
	}
	if kind == Relay || kind == GatewayDial {
		cost += relayCost
		if !b.connections.take(&c.relay, a, 1, connections, evicted) {
			return b.connections
		}
	}
	first := c.conn != nil && c.conn.claims == 0
	if first {
		cost += connectionCost
	}
	if !memory.take(&c.memory, a, cost, memory.share, evicted) {
		return memory
	}
	if first {
		if c.conn.busy.holder = c.conn; a.Class == Administrator {
			c.conn.busy.holder = nil
		}
		if !b.connections.take(&c.conn.busy, a, 1, connections, evicted) {
			return b.connections
		}
	}
	if c.conn != nil {
		c.conn.claims++
	}
	return nil
}

// Grow charges an admitted request for more memory, until it ends or calls shrink. It may be called once.
func (c *Claim) Grow(bytes int64) (shrink func(), err error) {
	if c == nil || bytes < requestCost/4 {
		return func() {}, nil
	}
	b := c.budget
	more := &c.more
	var evicted []eviction
	b.mu.Lock()
	more.holder = c.memory.holder
	p := c.memory.pool // nil if the request is exempt or has been evicted
	if p != nil && !p.take(more, c.account, bytes, p.share, &evicted) {
		err = b.limitError(p, c.account)
	}
	b.mu.Unlock()
	b.evict(evicted)
	if err != nil {
		b.report(p.name, c.account.Name)
		return nil, err
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		more.release()
	}, nil
}

// flush waits until an HTTP/2 client has read the response. The server would wait after the handler has returned, where no account pays for
// it. If too many rejections are unread, it resets the stream instead. The connection pays for a request that is alone on it, so that a
// health check is always answered.
func (c *Claim) flush(r *http.Request, alone bool) {
	if b := c.budget; !c.admitted && (!alone || c.cost > 2*requestCost) {
		var evicted []eviction
		b.mu.Lock()
		c.memory.holder = c
		ok := b.rejections.take(&c.memory, Account{Name: r.RemoteAddr}, c.cost, max(b.rejections.share, c.cost), &evicted)
		b.mu.Unlock()
		b.evict(evicted)
		if !ok {
			b.report(b.rejections.name, r.RemoteAddr)
			panic(http.ErrAbortHandler)
		}
	}
	defer time.AfterFunc(flushTimeout, c.evict).Stop()
	_ = http.NewResponseController(c.writer).Flush() // a client that is gone needs no response
}

// evict ends the request, even if it is waiting for its client.
func (c *Claim) evict() {
	c.ending.Lock()
	defer c.ending.Unlock()
	if c.writer == nil || c.evicted {
		return
	}
	c.evicted = true
	control, past := http.NewResponseController(c.writer), time.Now().Add(-time.Second)
	_ = control.SetWriteDeadline(past) // not every ResponseWriter has deadlines
	_ = control.SetReadDeadline(past)
	c.cancel()
}

func (c *Claim) close() {
	c.ending.Lock()
	c.writer = nil
	c.ending.Unlock()
	c.cancel()
	b := c.budget
	b.mu.Lock()
	c.releaseResponse(true)
	if c.timer != nil {
		c.timer.Stop()
	}
	c.memory.release()
	c.more.release()
	c.relay.release()
	if c.conn != nil && c.admitted && !c.exempt {
		if c.conn.claims--; c.conn.claims == 0 {
			c.conn.busy.release()
		}
	}
	b.mu.Unlock()
	c.conn.end(c.admitted || c.probing)
	if c.probing {
		<-c.conn.listener.probes
	}
}
