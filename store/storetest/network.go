package storetest

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// link is a pair of addresses, the lesser first.
type link [2]string

func between(a, b string) link { return link{min(a, b), max(a, b)} }

// network connects the members of a Cluster in memory. None of memnet's calls block, so they run under the mutex.
type network struct {
	mu        sync.Mutex
	listeners map[string]*memnet.Listener // of the members that are running
	cut       map[link]bool
	isolated  map[string]bool
	conns     map[net.Conn]link
}

func newNetwork() *network {
	return &network{listeners: map[string]*memnet.Listener{}, cut: map[link]bool{}, isolated: map[string]bool{}, conns: map[net.Conn]link{}}
}

// change calls f under the mutex, and closes the connections whose links are then down.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for conn, l := range n.conns {
		if !n.up(l) {
			_ = conn.Close() // never fails
			delete(n.conns, conn)
		}
	}
}

func (n *network) up(l link) bool {
	attached := func(addr string) bool { return n.listeners[addr] != nil && !n.isolated[addr] }
	return attached(l[0]) && attached(l[1]) && !n.cut[l]
}

func (n *network) listen(addr string) net.Listener {
	listener := memnet.Listen(addr)
	n.change(func() { n.listeners[addr] = listener })
	return listener
}

func (n *network) dial(ctx context.Context, from, to string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := between(from, to)
	if !n.up(l) {
		return nil, fmt.Errorf("no route from %s to %s", from, to)
	}
	conn, err := n.listeners[to].Dial(ctx)
	if err == nil {
		n.conns[conn] = l
	}
	return conn, err
}
