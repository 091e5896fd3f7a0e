package outages

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// network connects named machines in memory. A silent link delays all data, and the end of a connection, until it works again.
type network struct {
	mu        sync.Mutex
	listeners map[string]listener // by address
	silent    func(a, b string) bool
	changed   chan struct{}  // closed when silent is replaced
	open      map[string]int // connections, by the machine that has dialed

	perByte   time.Duration // see Throttle
	busyUntil time.Time
	usage     Usage
}

// Usage is the work that a network has done.
type Usage struct{ Dials, Bytes int }

type listener struct {
	*memnet.Listener
	machine string
}

func newNetwork() *network {
	return &network{listeners: map[string]listener{}, changed: make(chan struct{}), open: map[string]int{}}
}

// Silence silences the links for which a function is true in either order, and repairs all others. It may be nil.
func (n *network) Silence(silent func(a, b string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.silent, n.changed = silent, make(chan struct{})
}

// Throttle makes all connections take turns at one bottleneck, as processes do at a CPU, so that any work delays all other work.
// It returns the usage since the last call.
func (n *network) Throttle(perByte time.Duration) Usage {
	n.mu.Lock()
	defer n.mu.Unlock()
	used := n.usage
	n.perByte, n.usage = perByte, Usage{}
	return used
}

// enqueue returns how long some bytes take to pass the bottleneck.
func (n *network) enqueue(size int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.usage.Bytes += size
	delay := max(0, time.Until(n.busyUntil)) + time.Duration(size)*n.perByte
	n.busyUntil = time.Now().Add(delay)
	return delay
}

// Connections returns how many connections a machine has opened and not closed.
func (n *network) Connections(machine string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.open[machine]
}

func (n *network) count(machine string, change int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.open[machine] += change
	n.usage.Dials += max(0, change)
}

func (n *network) listen(machine, address string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = listener{memnet.Listen(address), machine}
	return n.listeners[address]
}

func (n *network) dial(ctx context.Context, from, address string) (net.Conn, error) {
	n.mu.Lock()
	l, ok := n.listeners[address]
	n.mu.Unlock()
	if !ok {
		return nil, fmt.Errorf("no route to %s", address)
	}
	if !n.await(ctx, from, l.machine) {
		return nil, ctx.Err()
	}
	server, err := l.Dial(ctx)
	if err != nil {
		return nil, err
	}
	near, far := memnet.Pipe()
	n.count(from, 1)
	go n.carry(far, server, from, l.machine)
	go func() {
		defer n.count(from, -1)
		n.carry(server, far, from, l.machine)
	}()
	return near, nil
}

func (n *network) carry(to, from net.Conn, a, b string) {
	defer func() { _ = to.Close() }()
	buffer := make([]byte, 4<<10)
	for {
		size, err := from.Read(buffer)
		time.Sleep(n.enqueue(size))
		n.await(context.Background(), a, b)
		if err != nil {
			return
		}
		_, _ = to.Write(buffer[:size]) // the other direction notices a closed connection
	}
}

// await waits until a link works, and reports false if ctx is canceled first.
func (n *network) await(ctx context.Context, a, b string) bool {
	for {
		n.mu.Lock()
		silent, changed := n.silent, n.changed
		n.mu.Unlock()
		if silent == nil || (!silent(a, b) && !silent(b, a)) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
