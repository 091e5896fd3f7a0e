package shares

import (
	"net/http"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// In a burst, ordinary writes wait for the CPU. So those that are younger than writeGrace may take burstFactor times their pool.
	writeGrace  = time.Second
	burstFactor = 4
)

// Held is a request that holds its connection to a PublicListener.
type Held struct {
	conn      *conn
	interrupt func()
	cost      int64

	// Guarded by the listener's mutex.
	write       charge
	began       time.Time // of the write
	interrupted bool      // all further writes fail
}

// Hold protects a request's connection from eviction until Release. size is that of its headers in memory. interrupt must make the current
// write of the response and all later ones fail, without waiting for the client.
func Hold(r *http.Request, size int, interrupt func()) *Held {
	c := r.Context().Value(publicKey{}).(*conn)
	c.hold(servedOwner)
	l := c.listener.public
	l.mu.Lock()
	c.http1 = r.ProtoMajor == 1
	c.retain(int64(size))
	l.mu.Unlock()

	h := &Held{conn: c, interrupt: interrupt, cost: requestCost + int64(size)}
	h.write.holder = h
	return h
}

// BeginWrite charges the request until EndWrite. While too many writes are in progress, those that have taken longest are interrupted.
func (h *Held) BeginWrite() {
	l := h.conn.listener.public
	l.mu.Lock()
	if h.interrupted { // a charge would displace another response, for a write that cannot succeed
		l.mu.Unlock()
		return
	}
	h.releaseWrite()
	h.began = time.Now()
	l.unread.add(&h.write, "", h.cost)
	h.conn.writers = append(h.conn.writers, h)
	h.conn.chargeFirstWriter()
	isFull := l.unread.used > l.unread.limit
	l.mu.Unlock()

	if isFull {
		l.trimWrites()
	}
}

// releaseWrite ends the charge of a write, if there is one. The caller holds the listener's mutex.
func (h *Held) releaseWrite() {
	h.write.release()
	h.conn.writers = slices.DeleteFunc(h.conn.writers, func(other *Held) bool { return other == h })
	h.conn.chargeFirstWriter()
}

// chargeFirstWriter makes the oldest write of a connection pay for it, so that blocked responses can hold only half of the connections,
// however small they are. The other streams of HTTP/2 take only memory. The caller holds listener.mu.
func (c *conn) chargeFirstWriter() {
	if l := c.listener.public; len(c.writers) > 0 {
		first := c.writers[0]
		first.write.resize(max(first.cost, 2*l.unread.limit/int64(max(l.most, 2))))
	}
}

// trimWrites interrupts the oldest writes. If those are still young, it runs again later, since no further request may be able to arrive.
func (l *PublicListener) trimWrites() {
	for victim := l.nextWriteVictim(); victim != nil; victim = l.nextWriteVictim() {
		victim.evict()
		l.cfg.Evicted(l.unread.name)
	}
}

func (l *PublicListener) nextWriteVictim() *Held {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unread.used <= l.unread.limit {
		return nil
	}
	oldest := l.unread.oldest().holder.(*Held)
	if time.Since(oldest.began) >= writeGrace || l.unread.used > burstFactor*l.unread.limit {
		oldest.releaseWrite()
		oldest.interrupted = true
		return oldest
	}

	if !l.trimming {
		l.trimming = true
		time.AfterFunc(writeGrace, func() {
			l.mu.Lock()
			l.trimming = false
			l.mu.Unlock()
			l.trimWrites()
		})
	}
	return nil
}

// EndWrite ends the charge of BeginWrite.
func (h *Held) EndWrite() {
	h.conn.listener.mu.Lock()
	defer h.conn.listener.mu.Unlock()
	h.releaseWrite()
}

func (h *Held) evict() { h.interrupt() }

// Release must be called when the handler returns. Until the connection is idle, net/http keeps the headers, so they are charged again.
func (h *Held) Release() {
	c, l := h.conn, h.conn.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	h.releaseWrite()
	c.served, c.lastUsed = true, time.Now()
	if c.holds.Add(-1) == 0 && !c.closed {
		l.idle.add(&c.idle, c.owner, 1)
		if c.http1 { // their size is known now; at the worst case, a burst of finished requests would evict those that are arriving
			c.received.Store(max(c.received.Load(), h.cost-requestCost) / headerFactor)
		}
		l.public.charge(c)
		c.awaitFinish()
		rungroup.Notify(l.changed)
	}
}
