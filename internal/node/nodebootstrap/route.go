package nodebootstrap

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/keelson-dev/keelson/internal/host/hostnet"
)

// The content types with which a TLS server's first record can begin (RFC 8446, section 5.1).
const (
	tlsAlert     = 21
	tlsHandshake = 22
)

// checkRoute returns an attempt whose connection calls failed if it is used, and no TLS server responds. Some proxies accept every
// CONNECT, and only then find that they cannot reach the server.
func checkRoute(attempt hostnet.Attempt, failed func()) hostnet.Attempt {
	return func(ctx context.Context) (net.Conn, error) {
		conn, err := attempt(ctx)
		if err != nil {
			return nil, err
		}
		return &checkedConn{Conn: conn, failed: failed}, nil
	}
}

type checkedConn struct {
	net.Conn
	failed        func()
	used, decided atomic.Bool
}

func (c *checkedConn) Write(p []byte) (int, error) {
	c.used.Store(true)
	return c.Conn.Write(p)
}

func (c *checkedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && !c.decided.Swap(true) && !beginsTLS(p[0]) {
		c.failed()
	}
	return n, err
}

func beginsTLS(first byte) bool {
	return first == tlsHandshake || first == tlsAlert
}

func (c *checkedConn) Close() error {
	if c.used.Load() && !c.decided.Swap(true) {
		c.failed()
	}
	return c.Conn.Close()
}

// bypassesProxy reports whether the proxy has failed in that way for any server.
func (id *Identity) bypassesProxy() bool {
	found := false
	for range id.bypassed.Range {
		found = true
	}
	return found
}
