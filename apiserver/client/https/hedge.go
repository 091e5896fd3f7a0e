package https

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

// hedgeAfter is how long an upgrade waits for its server before it also tries the others.
const hedgeAfter = time.Second

// dialed is the connection of an upgrade.
type dialed struct {
	conn     net.Conn
	address  string
	overtook bool // another server was dialed first
}

// onDialedKey is the key of a func(dialed) in the context of an upgrade. The function is called if the client has several servers.
type onDialedKey struct{}

// dialHedged is dialAny, except that another server may overtake a slow one. The overtaken dial continues, because only its outcome
// distinguishes a frozen server, which the client leaves, from a busy one.
func (c *Client) dialHedged(ctx context.Context, secured *tls.Config) (net.Conn, error) {
	others := c.servers.alternatives(c.servers.reachable())
	if len(others) == 0 {
		d, err := c.dialAny(ctx, ctx, secured)
		return d.conn, err
	}
	type result struct {
		dialed
		err error
	}
	results := make(chan result)
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	offer := func(r result) {
		select {
		case results <- r:
		case <-waiting.Done():
			if r.err == nil {
				_ = r.conn.Close() // it has carried nothing
			}
		}
	}

	dialing, stopDialing := context.WithCancel(ctx)
	c.hedged.Store(waiting, stopDialing)
	go func() {
		defer c.hedged.Delete(waiting)
		defer stopDialing()
		d, err := c.dialAny(dialing, waiting, secured)
		offer(result{dialed: d, err: err})
	}()
	defer time.AfterFunc(hedgeAfter, func() {
		if conn, address := c.hedge(waiting, others, secured); conn != nil {
			offer(result{dialed: dialed{conn: conn, address: address, overtook: true}})
		}
	}).Stop()

	select {
	case r := <-results:
		if onDialed, ok := ctx.Value(onDialedKey{}).(func(dialed)); ok && r.err == nil {
			onDialed(r.dialed)
		}
		return r.conn, r.err
	case <-ctx.Done():
		return nil, &dialError{ctx.Err()}
	}
}

// hedge connects to the first of the addresses that accepts, or returns nil. Calls take turns, so that a client adds at most one
// handshake to the load of servers that are all slow.
func (c *Client) hedge(ctx context.Context, addresses []string, secured *tls.Config) (net.Conn, string) {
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
			return conn, address
		}
	}
	return nil, ""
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
