package https

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

// hedgeAfter is how long an upgrade waits for its server before it also tries the others.
const hedgeAfter = time.Second

// dialHedged is dialAny, except that another server may overtake a slow one. The overtaken dial continues, because only its outcome
// tells a frozen server, which the client leaves, from a busy one.
func (c *Client) dialHedged(ctx context.Context, secured *tls.Config) (net.Conn, error) {
	others := c.servers.alternatives(c.servers.reachable())
	if len(others) == 0 {
		return c.dialAny(ctx, secured)
	}
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	offer := func(conn net.Conn, err error) {
		select {
		case results <- result{conn, err}:
		case <-waiting.Done():
			if err == nil {
				_ = conn.Close() // it has carried nothing
			}
		}
	}

	dialing, stopDialing := context.WithCancel(ctx)
	c.hedged.Store(waiting, stopDialing)
	go func() {
		defer c.hedged.Delete(waiting)
		defer stopDialing()
		offer(c.dialAny(dialing, secured))
	}()
	defer time.AfterFunc(hedgeAfter, func() {
		if conn := c.hedge(waiting, others, secured); conn != nil {
			offer(conn, nil)
		}
	}).Stop()

	select {
	case r := <-results:
		return r.conn, r.err
	case <-ctx.Done():
		return nil, &dialError{ctx.Err()}
	}
}

// hedge connects to the first of the addresses that accepts, or returns nil. Calls take turns, so that a client adds at most one
// handshake to the load of servers that are all slow.
func (c *Client) hedge(ctx context.Context, addresses []string, secured *tls.Config) net.Conn {
	select {
	case c.hedging <- struct{}{}:
		defer func() { <-c.hedging }()
	case <-ctx.Done():
	}
	for _, address := range addresses {
		if ctx.Err() != nil || c.servers.avoided(address) {
			continue
		}
		if conn, err := c.dial(ctx, address, secured); err == nil {
			return conn
		}
	}
	return nil
}

// stopOvertaken cancels the dials that no request waits for.
func (c *Client) stopOvertaken() {
	c.hedged.Range(func(waiting, stopDialing any) bool {
		if waiting.(context.Context).Err() != nil {
			stopDialing.(context.CancelFunc)()
		}
		return true
	})
}
