package gateway

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	freeDials      = 2                      // these never wait, so that a hanging dial blocks no other
	stalledAfter   = 250 * time.Millisecond // further dials wait while dials of this age are pending
	congestedAfter = time.Second            // a dial this slow must still be needed for others to follow it
)

// dialQueue holds back the dials to an endpoint while earlier ones are slow. A dial costs as much as dozens of requests, so one dial for
// each waiting request would keep an overloaded member from ever catching up. Most of those requests get a connection that becomes free.
// For the others, each successful dial admits two more, as in TCP's slow start.
type dialQueue struct {
	mu       sync.Mutex
	active   int
	progress time.Time // the start of the latest dial that succeeded, or that was the only one
	waiting  []chan struct{}
}

// enter waits for a dial's turn, and the caller then calls leave. It reports false if ctx is canceled first.
func (q *dialQueue) enter(ctx context.Context) bool {
	turn := make(chan struct{})
	q.mu.Lock()
	if q.active == 0 {
		q.progress = time.Now()
	}
	if q.active < freeDials || (len(q.waiting) == 0 && time.Since(q.progress) < stalledAfter) {
		q.active++
		q.mu.Unlock()
		return true
	}
	q.waiting = append(q.waiting, turn)
	q.mu.Unlock()
	select {
	case <-turn:
		return true
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiting, turn)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i < 0
}

// leave records the end of a dial. needed means that its request has not finished yet.
func (q *dialQueue) leave(began time.Time, connected, needed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.active--
	if connected && began.After(q.progress) {
		q.progress = began
	}
	var admitted int
	switch {
	case !connected:
		admitted = 1
	case needed || time.Since(began) < congestedAfter:
		admitted = 2
	case q.active < freeDials:
		admitted = 1
	}
	admitted = min(admitted, len(q.waiting))
	for _, turn := range q.waiting[:admitted] {
		close(turn)
	}
	q.active, q.waiting = q.active+admitted, q.waiting[admitted:]
}
