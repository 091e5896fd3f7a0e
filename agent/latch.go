package agent

import (
	"context"
	"sync"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// latch is a flag that is set once, and that goroutines can wait for.
type latch struct {
	done chan struct{}
	set  func()
}

func newLatch() *latch {
	done := make(chan struct{})
	return &latch{done, sync.OnceFunc(func() { close(done) })}
}

func (l *latch) isSet() bool { return rungroup.IsClosed(l.done) }

// await waits for a channel, and reports false if ctx is canceled first.
func await(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}
