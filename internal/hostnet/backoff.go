package hostnet

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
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
	successes uint64
	failures  int // since the last success
	until     time.Time
}

// Succeeded records that a server has responded, and sets the longest pause.
func (b *Backoff) Succeeded(limit time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit, b.failures, b.until = limit, 0, time.Time{}
	b.successes++
}

// Dial makes an attempt. During a pause it waits and then fails, so that the caller's next attempt has its whole timeout.
func (b *Backoff) Dial(ctx context.Context, attempt Attempt) (net.Conn, error) {
	b.mu.Lock()
	pause, successes := time.Until(b.until), b.successes
	b.mu.Unlock()
	if pause > 0 {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		return nil, errBackoff
	}
	conn, err := attempt(ctx)
	if err != nil {
		return nil, err
	}
	return &backoffConn{Conn: conn, backoff: b, successes: successes}, nil
}

type backoffConn struct {
	net.Conn
	backoff   *Backoff
	successes uint64 // before it was opened
}

// Close begins a pause, unless there was a success since the connection was opened.
func (c *backoffConn) Close() error {
	b := c.backoff
	b.mu.Lock()
	if b.successes == c.successes && time.Until(b.until) <= 0 {
		pause := b.limit >> max(0, backoffDoublings-b.failures)
		b.until = time.Now().Add(pause - rand.N(pause/2+1))
		b.failures++
	}
	b.mu.Unlock()
	return c.Conn.Close()
}
