package shares

import (
	"context"
	"net"
	"time"
)

// DelayKeepAlives sets how long the connection of a request may be silent before TCP probes it. It does nothing unless it is a TCP
// connection from Budget.Serve.
func DelayKeepAlives(ctx context.Context, idle time.Duration) {
	c, _ := ctx.Value(connKey{}).(*conn)
	if c == nil {
		return
	}
	inner := c.Conn
	if wrapper, ok := inner.(interface{ NetConn() net.Conn }); ok {
		inner = wrapper.NetConn()
	}
	if tcp, ok := inner.(interface{ SetKeepAlivePeriod(time.Duration) error }); ok {
		_ = tcp.SetKeepAlivePeriod(idle) // the default only costs traffic
	}
}
