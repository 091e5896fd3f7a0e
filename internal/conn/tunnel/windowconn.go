package tunnel

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// windowConn gives each stream of an HTTP/2 connection a window of its own size, which net/http cannot do. net/http is configured with
// maxWindow, and windowConn lowers the values that its SETTINGS and WINDOW_UPDATE frames announce. The peer sees ordinary HTTP/2, so it may
// be of any release.
//
// A server's window ends with its stream, since the handler then drops the input. A client's lasts until its request is canceled, since a
// response stays in memory after its stream has ended.
type windowConn struct {
	net.Conn
	pool           *windowPool
	server         bool
	sent, received frameScanner // net/http has one write and one read at a time
	newest         uint32       // the stream that a client has opened last; it belongs to the writer

	mu      sync.Mutex         // locked before the mutex of pool
	windows map[uint32]*window // by stream; nil once a server has closed the connection
}

func (p *windowPool) client(conn net.Conn) *windowConn {
	conn = newBatchConn(conn, &p.batches)
	return &windowConn{Conn: conn, pool: p, sent: frameScanner{skip: prefaceLength}, windows: map[uint32]*window{}}
}

func (p *windowPool) server(conn net.Conn) *windowConn {
	conn = newBatchConn(conn, &p.batches)
	return &windowConn{Conn: conn, pool: p, server: true, received: frameScanner{skip: prefaceLength}, windows: map[uint32]*window{}}
}

func (c *windowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.server {
		c.received.scan(p[:n], func(f frame) {
			switch {
			case f.kind == frameReset:
				c.end(f.stream)
			case f.kind == frameHeaders && !f.endsStream():
				c.begin(f.stream)
			}
		})
	}
	return n, err
}

func (c *windowConn) Write(p []byte) (int, error) {
	out := p
	replace := func(at int, value uint32) {
		if binary.BigEndian.Uint32(p[at:]) != value {
			out = bytes.Clone(out) // p must not be changed
			binary.BigEndian.PutUint32(out[at:], value)
		}
	}
	c.sent.scan(p, func(f frame) {
		switch {
		case c.server && f.endsStream():
			c.end(f.stream)
		case !c.server && f.kind == frameHeaders:
			c.newest = f.stream
		case f.end > len(p): // An update that passes unchanged leaves the window's size as it is. SETTINGS begin the first write.
		case f.kind == frameWindowUpdate:
			replace(f.start, c.credit(f.stream, binary.BigEndian.Uint32(p[f.start:])))
		case f.kind == frameSettings:
			for at := f.start; at < f.end; at += settingLength {
				if binary.BigEndian.Uint16(p[at:]) == settingInitialWindow {
					replace(at+2, baseWindow)
				}
			}
		}
	})
	return c.Conn.Write(out)
}

func (c *windowConn) Close() error {
	if c.server {
		c.mu.Lock()
		for _, w := range c.windows {
			c.pool.exchange(w.loan, 0, 0)
		}
		c.windows = nil
		c.mu.Unlock()
	}
	return c.Conn.Close()
}

func (c *windowConn) begin(stream uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.windows != nil && c.windows[stream] == nil {
		c.windows[stream] = &window{}
	}
}

func (c *windowConn) credit(stream, read uint32) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.windows[stream]; w != nil {
		return uint32(w.credit(c.pool, int64(read), time.Now()))
	}
	return read
}

func (c *windowConn) end(stream uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.windows[stream]; w != nil {
		c.pool.exchange(w.loan, 0, 0)
		delete(c.windows, stream)
	}
}

// windowClient lets the window of each request grow. The request's context must be canceled eventually.
type windowClient struct {
	next http.RoundTripper
	conn *windowConn // nil if next is a Transport, which reports the connection that it has chosen
}

func (w windowClient) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	var chosen atomic.Pointer[windowConn]
	chosen.Store(w.conn)
	return w.next.RoundTrip(req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			if c, ok := info.Conn.(*windowConn); ok {
				chosen.Store(c)
			}
		},
		WroteHeaders: func() { // net/http still holds the lock for writing
			if c := chosen.Load(); c != nil {
				stream := c.newest
				c.begin(stream)
				context.AfterFunc(ctx, func() { c.end(stream) })
			}
		},
	})))
}
