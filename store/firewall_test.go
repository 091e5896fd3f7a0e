package store_test

import (
	"context"
	"net"
	"sync"
	"time"
)

// firewall silently drops what is sent on connections that one member opens to another, new or established. Connections that are
// opened in the other direction keep working, which simnet's blocks cannot express.
type firewall struct {
	mu     sync.Mutex
	closed map[direction]bool
}

func (w *firewall) set(closed bool, to string, from ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed == nil {
		w.closed = map[direction]bool{}
	}
	for _, name := range from {
		w.closed[direction{name, to}] = closed
	}
}

func (w *firewall) drops(d direction) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.closed[d]
}

type dialFunc = func(context.Context, string) (net.Conn, error)

func (w *firewall) guard(from string, dial dialFunc) dialFunc {
	return func(ctx context.Context, to string) (net.Conn, error) {
		for w.drops(direction{from, to}) {
			select {
			case <-ctx.Done():
				return nil, ctx.Err()
			case <-time.After(time.Second): // as TCP sends its SYN again
			}
		}
		conn, err := dial(ctx, to)
		if err != nil {
			return nil, err
		}
		return &guardedConn{Conn: conn, wall: w, direction: direction{from, to}}, nil
	}
}

type guardedConn struct {
	net.Conn
	wall *firewall
	direction
	broken bool // something was dropped, so nothing after it may arrive
}

func (c *guardedConn) Write(p []byte) (int, error) {
	if c.broken = c.broken || c.wall.drops(c.direction); c.broken {
		return len(p), nil
	}
	return c.Conn.Write(p)
}
