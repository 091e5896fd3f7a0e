package shares

import (
	"net/http"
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
	write charge
	began time.Time // of the write
}

// Hold protects a request's connection from eviction until Release. size is that of its headers in memory. interrupt must make a write of
// the response fail, without waiting for the client.
func Hold(r *http.Request, size int, interrupt func()) *Held {
	c := r.Context().Value(publicKey{}).(*conn)
	c.hold(servedOwner)
	l := c.listener.public
	l.mu.Lock()
	c.http1 = r.ProtoMajor == 1
	c.retain(int64(size))
	l.mu.Unlock()

	// Blocked responses can hold only half of the connections, however small they are.
	h := &Held{conn: c, interrupt: interrupt, cost: max(requestCost+int64(size), 2*l.unread.limit/int64(max(l.most, 2)))}
	h.write.holder = h
	return h
}

// BeginWrite charges the request until EndWrite. While too many writes are in progress, those that have taken longest are interrupted.
func (h *Held) BeginWrite() {
	l := h.conn.listener.public
	l.mu.Lock()
	h.write.release()
	h.began = time.Now()
	l.unread.add(&h.write, "", h.cost)
	isFull := l.unread.used > l.unread.limit
	l.mu.Unlock()

	if isFull {
		l.trimWrites()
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
		oldest.write.release()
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
	h.write.release()
}

func (h *Held) evict() { h.interrupt() }

// Release must be called when the handler returns. Until the connection is idle, net/http keeps the headers, so they are charged again.
func (h *Held) Release() {
	c, l := h.conn, h.conn.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	h.write.release()
	c.served, c.lastUsed = true, time.Now()
	if c.holds.Add(-1) == 0 && !c.closed {
		l.idle.add(&c.idle, c.owner, 1)
		l.public.charge(c)
		c.awaitFinish()
		rungroup.Notify(l.changed)
	}
}
