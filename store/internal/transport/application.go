package transport

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

// DialApplication connects to the caller of AcceptApplication on another member. A failure is not logged: an earlier release rejects
// such connections, and is healthy all the same.
func (p *Peers) DialApplication(ctx context.Context, name string) (net.Conn, error) {
	to, err := p.Find(func(m Peer) bool { return m.Name == name })
	if err != nil {
		return nil, fmt.Errorf("%q: %w", name, err)
	}
	return p.dialAnywhere(ctx, to, helloApplication, untilDeadline)
}

// AcceptApplication waits for a connection from DialApplication.
func (p *Peers) AcceptApplication(ctx context.Context) (net.Conn, error) {
	select {
	case conn := <-p.application:
		return conn, nil
	case <-p.closed:
		return nil, fault.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// offer passes a connection to AcceptApplication, or closes it if that is not called.
func (p *Peers) offer(conn net.Conn) {
	select {
	case p.application <- conn:
		return
	case <-p.closed:
	case <-time.After(handshakeTimeout):
	}
	_ = conn.Close()
}
