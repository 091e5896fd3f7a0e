package workloop

import (
	"context"
	"fmt"
	"strings"
)

// Idle waits until no key is ready, parked, running or about to be retried. It returns the number of adds so far, by which a caller
// can tell that nothing happened between two calls. If ctx is done first, the error describes the pending work.
func (l *Loop[K, C]) Idle(ctx context.Context) (uint64, error) {
	for {
		adds, busy := l.Busy()
		if busy == nil {
			return adds, nil
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return adds, fmt.Errorf("%s: %w", l.describe(), ctx.Err())
		}
	}
}

// Busy returns the number of adds so far and, unless the queue is idle, a channel that is closed when it is.
func (q *Queue[K, C]) Busy() (uint64, <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addDue()
	if q.isIdle() {
		return q.adds, nil
	}
	if q.idle == nil {
		q.idle = make(chan struct{})
	}
	return q.adds, q.idle
}

func (q *Queue[K, C]) isIdle() bool {
	return q.ready.len+q.background.len+q.parked.len+q.running.len+q.near == 0
}

func (q *Queue[K, C]) notifyIdle() {
	if q.idle != nil && q.isIdle() {
		close(q.idle)
		q.idle = nil
	}
}

// describe counts the pending keys, and names up to three of them.
func (l *Loop[K, C]) describe() string {
	var b strings.Builder
	var samples []Request[K, C]
	l.mu.Lock()
	fmt.Fprintf(&b, "%d ready, %d being reconciled, %d about to be retried", l.ready.len+l.background.len, l.running.len, l.near)
	if l.parked.len > 0 {
		fmt.Fprintf(&b, ", %d waiting for a source to catch up", l.parked.len)
	}
	for key, it := range l.items {
		if it.queued != 0 || it.began != 0 {
			samples = append(samples, Request[K, C]{Key: key, Causes: it.causes})
		} else if it.delay != nil && it.delay.near {
			samples = append(samples, Request[K, C]{Key: key, Causes: l.merge(it.causes, it.delay.cause)})
		}
		if len(samples) == 3 {
			break
		}
	}
	l.mu.Unlock()
	for _, s := range samples {
		b.WriteString("; " + l.cfg.Display(s.Key))
		if causes := fmt.Sprint(s.Causes); causes != "" {
			b.WriteString(" (" + causes + ")")
		}
	}
	return b.String()
}
