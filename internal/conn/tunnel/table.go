package tunnel

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	idleTimeout   = time.Minute // a tunnel that was opened on demand stays for this long without a stream
	lateAfter     = time.Second // a fast tunnel that is silent for this long after a new stream may be replaced
	maxPerMachine = 4           // the newest tunnel, and earlier ones that still have streams
)

// table has a member's tunnels. New streams use a machine's newest, and the others stay until their streams have ended.
type table struct {
	limit int

	mu    sync.Mutex
	byKey map[string][]*tunnel // oldest first, and never empty
	count int
}

type tunnel struct {
	Owner
	offer    offer
	close    context.CancelFunc
	conn     *windowConn               // is set before client
	awaited  atomic.Pointer[time.Time] // since when a response is due; nil once anything has arrived
	patience patience

	// Guarded by table.mu.
	client  *http.ClientConn // nil until it is open
	streams int
	used    time.Time // when it was opened, or a stream last ended
}

// reserve adds a tunnel that is not open yet, or returns why it cannot.
func (tb *table) reserve(t *tunnel) *rejection {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	others := slices.Clone(tb.byKey[t.Key])
	if !t.offer.sole() && slices.ContainsFunc(others, func(o *tunnel) bool { return o.offer.epoch == t.offer.epoch && !o.late() }) {
		return &rejection{http.StatusConflict, "this member already has a tunnel of the agent"}
	}
	for _, older := range others {
		if older.streams == 0 || (older.offer.sole() && t.offer.sole()) {
			tb.closeLocked(older)
		}
	}
	if tb.count >= tb.limit && !t.offer.spare {
		tb.closeSpareLocked()
	}
	switch own := len(tb.byKey[t.Key]); {
	case own >= maxPerMachine:
		return &rejection{http.StatusConflict, fmt.Sprintf("this member already has %d tunnels of the agent", own)}
	case own == 0 && tb.count >= tb.limit:
		return &rejection{http.StatusTooManyRequests, fmt.Sprintf("this member has its maximum of %d tunnels: raise MaxConnections", tb.limit)}
	}
	tb.byKey[t.Key] = append(tb.byKey[t.Key], t)
	tb.count++
	return nil
}

// closeSpareLocked closes a tunnel without streams that no member has asked for, if there is one.
func (tb *table) closeSpareLocked() {
	for _, all := range tb.byKey {
		if t := all[0]; t.offer.spare && t.streams == 0 {
			tb.closeLocked(t)
			return
		}
	}
}

func (tb *table) open(t *tunnel, client *http.ClientConn) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	t.client = client
}

// acquire returns a machine's newest tunnel, or nil. It is not idle until release.
func (tb *table) acquire(key string) *tunnel {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	t := tb.newestLocked(key)
	if t != nil {
		t.streams++
	}
	return t
}

func (tb *table) release(t *tunnel) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	t.streams--
	t.used = time.Now()
}

// works reports whether a machine has a tunnel that needs no replacement.
func (tb *table) works(key string) bool {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	t := tb.newestLocked(key)
	return t != nil && !t.late()
}

// crowded reports whether the remaining capacity should be kept for machines that have no tunnel to any member.
func (tb *table) crowded() bool {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	return tb.count >= tb.limit/2
}

func (tb *table) newestLocked(key string) *tunnel {
	for _, t := range slices.Backward(tb.byKey[key]) {
		if t.client != nil {
			return t
		}
	}
	return nil
}

func (tb *table) all() (all []*tunnel) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	for _, own := range tb.byKey {
		all = append(all, own...)
	}
	return all
}

func (tb *table) closeIfIdle(t *tunnel) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	if t.OnDemand && t.streams == 0 && time.Since(t.used) >= idleTimeout {
		tb.closeLocked(t)
	}
}

// close closes and removes a tunnel. It may be called repeatedly.
func (tb *table) close(t *tunnel) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	tb.closeLocked(t)
}

func (tb *table) closeLocked(t *tunnel) {
	t.close()
	if i := slices.Index(tb.byKey[t.Key], t); i >= 0 {
		tb.byKey[t.Key] = slices.Delete(tb.byKey[t.Key], i, i+1)
		tb.count--
	}
	if len(tb.byKey[t.Key]) == 0 {
		delete(tb.byKey, t.Key)
	}
}

// late reports whether the tunnel may be dead. It may also be slow, so only a ping that times out closes it.
func (t *tunnel) late() bool {
	since := t.awaited.Load()
	return !t.offer.sole() && since != nil && time.Since(*since) >= t.patience.atLeast(lateAfter)
}

// await notes that a response is due.
func (t *tunnel) await() { t.awaited.CompareAndSwap(nil, new(time.Now())) }

// heardConn is the connection of a tunnel, which it notifies whenever data arrives.
type heardConn struct {
	net.Conn
	tunnel *tunnel
}

func (c heardConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		if since := c.tunnel.awaited.Swap(nil); since != nil {
			c.tunnel.patience.observe(time.Since(*since))
		}
	}
	return n, err
}
