package agenttest

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// gate blocks goroutines while it is shut. The zero value is open.
type gate struct{ opened atomic.Pointer[chan struct{}] }

func (g *gate) shut() { g.opened.CompareAndSwap(nil, new(make(chan struct{}))) }

func (g *gate) open() {
	if opened := g.opened.Swap(nil); opened != nil {
		close(*opened)
	}
}

func (g *gate) isShut() bool { return g.opened.Load() != nil }

func (g *gate) wait(ctx context.Context) {
	if opened := g.opened.Load(); opened != nil {
		select {
		case <-*opened:
		case <-ctx.Done():
		}
	}
}

// link carries the connections of one process. As with TCP, data that is held up arrives later.
type link struct {
	alive       context.Context // canceled when an agent's process has exited or crashed, or a member's test has ended
	cut, frozen *gate
}

// wrap returns a dial function whose connections pass through the link.
func (l link) wrap(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(l.alive, cancel)()
		if !l.wait(ctx) {
			return nil, &net.OpError{Op: "dial", Net: network, Addr: memnet.Addr(address), Err: net.ErrClosed}
		}
		far, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		conn, near := memnet.Pipe()
		go l.relay(near, far)
		go l.relay(far, near)
		return conn, nil
	}
}

// relay copies one direction of a connection. Blocking the writer instead would stop virtual time, since TLS writes under a mutex.
func (l link) relay(to, from net.Conn) {
	hangUp := func() { _ = to.Close() } // never fails
	defer hangUp()
	defer context.AfterFunc(l.alive, hangUp)()
	buffer := make([]byte, 16<<10)
	for {
		n, err := from.Read(buffer)
		if !l.wait(l.alive) || err != nil {
			return
		}
		_, _ = to.Write(buffer[:n]) // the other direction notices a closed peer
	}
}

// wait blocks while traffic stalls, and reports whether it can pass.
func (l link) wait(ctx context.Context) bool {
	for ctx.Err() == nil && (l.cut.isShut() || l.frozen.isShut()) {
		l.cut.wait(ctx)
		l.frozen.wait(ctx)
	}
	return ctx.Err() == nil && l.alive.Err() == nil
}
