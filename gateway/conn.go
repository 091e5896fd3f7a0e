package gateway

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// conn is a connection to a unit, as a transport uses it.
type conn struct {
	*duplex.Conn
	endpoint *endpoint
	http2    bool

	written atomic.Int64 // bytes
	read    atomic.Int64 // bytes; only of HTTP/2
	cut     atomic.Bool  // the connection broke between the gateway and the agent

	upgraded   atomic.Bool
	negotiated atomic.Bool
	settings   chan struct{} // is closed when the transport has applied the unit's first HTTP/2 SETTINGS
	closed     chan struct{}
	closing    sync.Once
}

func newConn(stream *duplex.Conn, e *endpoint, http2 bool) *conn {
	c := &conn{Conn: stream, endpoint: e, http2: http2, settings: make(chan struct{}), closed: make(chan struct{})}
	e.add(c)
	return c
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.http2 {
		c.read.Add(int64(n))
	}
	if errors.Is(err, duplex.ErrBroken) {
		c.cut.Store(true)
	}
	return n, err
}

// failure returns the error for a request whose connection closed before the response.
func (c *conn) failure() error {
	if c.cut.Load() {
		return duplex.ErrBroken
	}
	return errDropped
}

func (c *conn) Write(p []byte) (int, error) {
	if c.http2 && acknowledgesSettings(p) && !c.negotiated.Swap(true) {
		close(c.settings)
	}
	n, err := c.Conn.Write(p)
	c.written.Add(int64(n))
	if err != nil && !c.http2 && !c.upgraded.Load() {
		// The error must not overtake a response that the unit has sent before it closed, such as a 413. The transport closes the
		// connection when it has read that, or has failed to.
		<-c.closed
	}
	return n, err
}

func (c *conn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	c.endpoint.remove(c)
	return c.Conn.Close()
}

// upgrade removes the connection from its endpoint, and tells the agent that a planned stop need not wait for it.
func (c *conn) upgrade() {
	c.upgraded.Store(true)
	c.endpoint.remove(c)
	c.MarkLongLived()
}

// awaitSettings holds back a request on a new HTTP/2 connection. The transport assumes 100 streams until it knows the unit's limit, and a
// request that the unit refuses has lost its body.
func (c *conn) awaitSettings(ctx context.Context, deadline time.Time) {
	if !c.http2 || c.negotiated.Load() {
		return
	}
	select {
	case <-c.settings:
	case <-c.closed:
	case <-ctx.Done():
	case <-time.After(time.Until(deadline)):
	}
}

// acknowledgesSettings reports whether p begins with the header of a SETTINGS acknowledgment.
func acknowledgesSettings(p []byte) bool {
	return len(p) > 4 && http2.FrameType(p[3]) == http2.FrameSettings && http2.Flags(p[4]).Has(http2.FlagSettingsAck)
}
