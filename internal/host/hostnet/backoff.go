package hostnet

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// backoffDoublings is how often the pause doubles before it reaches its limit.
const backoffDoublings = 3

var errBackoff = errors.New("pausing after failed connections, since the server may be overloaded")

// Backoff pauses between connections that a server has accepted without serving them. Failed dials do not count, because they cost the
// server nothing. It is safe for concurrent use, and its zero value never pauses.
type Backoff struct {
	mu        sync.Mutex
	limit     time.Duration
	urgent    time.Time // until then, pauses do not grow
	successes uint64
	pauses    map[string]pause // by address, since the last success
}

type pause struct {
	doublings int
	until     time.Time
}

// Succeeded records that a server has responded, and sets the longest pause. Pauses stay at an eighth of it for the duration urgent.
func (b *Backoff) Succeeded(limit, urgent time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit, b.urgent, b.pauses = limit, time.Now().Add(urgent), nil
	b.successes++
}

// Timeout returns how long to wait for a response if the previous request took last. That is base plus half to all of the longest pause,
// because repeating a request adds to an overload.
func (b *Backoff) Timeout(base, last time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(max(base+b.limit/2, 2*last), base+b.limit)
}

// Dial makes an attempt to connect to an address. During its pause it fails at once, so that the caller can try another.
func (b *Backoff) Dial(ctx context.Context, address string, attempt Attempt) (net.Conn, error) {
	b.mu.Lock()
	paused, successes := time.Now().Before(b.pauses[address].until), b.successes
	b.mu.Unlock()
	if paused {
		return nil, errBackoff
	}
	conn, err := attempt(ctx)
	if err != nil {
		return nil, err
	}
	return &usedConn{Conn: conn, closed: func() { b.closed(address, successes) }}, nil
}

// closed begins a pause, unless there was a success since the connection was opened.
func (b *Backoff) closed(address string, successes uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p, now := b.pauses[address], time.Now()
	if b.successes != successes || now.Before(p.until) {
		return
	}
	longest := b.limit >> (backoffDoublings - p.doublings)
	p.until = now.Add(longest - rand.N(longest/2+1))
	if !now.Before(b.urgent) {
		p.doublings = min(p.doublings+1, backoffDoublings)
	}
	if b.pauses == nil {
		b.pauses = map[string]pause{}
	}
	b.pauses[address] = p
}

// usedConn reports that it is closed, if anything was written to it.
type usedConn struct {
	net.Conn
	used   atomic.Bool
	closed func()
}

func (c *usedConn) Write(p []byte) (int, error) {
	c.used.Store(true)
	return c.Conn.Write(p)
}

func (c *usedConn) Close() error {
	if c.used.Swap(false) {
		c.closed()
	}
	return c.Conn.Close()
}
