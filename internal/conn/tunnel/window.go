package tunnel

import (
	"sync"
	"time"
)

const (
	// A stream's window is how much its receiver buffers for a reader that has stalled, and how much can arrive in one round trip.
	baseWindow = 64 << 10
	maxWindow  = 512 << 10

	// A stream is busy for busyPeriod once its reader has taken busyBytes within such a period.
	busyBytes  = baseWindow / 2
	busyPeriod = time.Second
)

// windowPool has the memory by which the windows of a Hub or a Listener exceed baseWindow. It is safe for concurrent use.
type windowPool struct {
	mu   sync.Mutex
	free int64

	batches sync.Pool // for the batchConns of the same connections
}

// exchange replaces a loan with one between least and most, where least does not exceed the old one. A stream leaves most of what is free
// to others, so busy streams come to have equal parts.
func (p *windowPool) exchange(old, least, most int64) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	loan := max(least, min(most, (p.free+old)/4))
	p.free += old - loan
	return loan
}

// window is the flow control of one stream. Its unread bytes and its sender's credit together never exceed baseWindow + loan.
type window struct {
	loan      int64
	read      int64 // since began
	began     time.Time
	busyUntil time.Time
}

// credit returns how much more the sender may send after the reader has taken n bytes. It is at least 1, as HTTP/2 requires.
func (w *window) credit(pool *windowPool, n int64, now time.Time) int64 {
	if now.Sub(w.began) > busyPeriod {
		w.began, w.read = now, 0
	}
	if w.read += n; w.read >= busyBytes {
		w.busyUntil = now.Add(busyPeriod)
	}
	old, wanted := w.loan, int64(0)
	if now.Before(w.busyUntil) {
		wanted = maxWindow - baseWindow
	}
	w.loan = pool.exchange(old, max(0, old-n+1), wanted) // credit that was given cannot be taken back
	return n + w.loan - old
}
