package tunnel

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	slowWrite = 10 * time.Millisecond // a write that takes longer has waited for its reader or for the network
	catchUp   = time.Second           // for the data that is still in the socket after a slow write
)

// backlog tracks whether the readers of a Listener's connections are behind.
type backlog struct {
	mu       sync.Mutex
	writes   int       // in progress
	lastSlow time.Time // when the last slow write ended
}

// AwaitReaders waits until no accepted connection has output that waits for its reader, or ctx is canceled.
func (l *Listener) AwaitReaders(ctx context.Context) {
	for l.backlog.exists() {
		if !rungroup.Sleep(ctx, slowWrite) {
			return
		}
	}
}

func (b *backlog) exists() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.writes > 0 || time.Since(b.lastSlow) < catchUp
}

func (b *backlog) beginWrite() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writes++
	return time.Now()
}

func (b *backlog) endWrite(began time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writes--
	if time.Since(began) > slowWrite {
		b.lastSlow = time.Now()
	}
}

// trackedConn reports its writes to a backlog.
type trackedConn struct {
	net.Conn
	backlog *backlog
}

func (c *trackedConn) Write(p []byte) (int, error) {
	began := c.backlog.beginWrite()
	defer c.backlog.endWrite(began)
	return c.Conn.Write(p)
}
