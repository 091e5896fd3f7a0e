package scheduler

import (
	"maps"
	"time"
)

// retry tries a unit again after a failure, when its back-off is over.
func (q *queue) retry(e *entry) {
	q.fail(e)
	q.resume(e)
}

// fail starts the back-off of a unit that is being decided, and of its gang.
func (q *queue) fail(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] != e {
		return
	}
	e.failures++
	e.until = time.Now().Add(q.backoff(e.failures))
	if g := e.unit.gang; g != (gang{}) && e.until.After(q.gangUntil[g]) {
		q.gangUntil[g] = e.until
	}
}

// resume queues a unit that was being decided, after its back-off if it has one.
func (q *queue) resume(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] == e {
		q.release(e, &q.woken)
	}
}

func (q *queue) backoff(attempts int) time.Duration {
	d := q.initial
	for range attempts - 1 {
		if d *= 2; d >= q.longest {
			return q.longest
		}
	}
	return d
}

// release detaches an entry and pushes it, after its back-off if it has one.
func (q *queue) release(e *entry, to *entryHeap) {
	q.detach(e)
	if time.Until(e.until) <= 0 {
		q.push(e, to)
		return
	}
	e.state = backingOff
	q.releaseAt(e, e.until)
}

// releaseAt sets the entry's timer, which detach stops.
func (q *queue) releaseAt(e *entry, at time.Time) {
	if q.closed {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(time.Until(at), func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if e.timer == timer {
			q.release(e, &e.lane.ready)
		}
	})
	e.timer = timer
}

// postpone reports whether the back-off since a parked unit's last attempt still lasts. If so, the unit is tried when it is over.
func (q *queue) postpone(e *entry) bool {
	due := e.began.Add(q.backoff(e.attempts))
	if time.Until(due) <= 0 {
		return false
	}
	if e.timer == nil {
		e.due = due
		q.releaseAt(e, due)
	}
	return true
}

// mayPreempt reports whether the back-off after the unit's last attempt to free capacity is over. If not, park sets a timer for
// its end. Without that back-off, each event would repeat an eviction whose effect the scheduler has yet to see.
//
// It must have been over when this attempt began. The last victim ends it by leaving, but the attempt may have seen that victim running.
func (q *queue) mayPreempt(e *entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e.postponed = e.beganEarly || time.Until(e.preemptAfter) > 0
	return !e.postponed
}

// preempted starts that back-off.
func (q *queue) preempted(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e.preemptions++
	e.preemptAfter = time.Now().Add(q.backoff(e.preemptions))
}

// await records the victims that are leaving for a unit. When the last of them is gone, the unit is retried at once, regardless of its
// earlier attempts.
func (q *queue) await(e *entry, leaving []*Unit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.awaitNobody(e)
	if q.entries[e.unit.key] != e {
		return
	}
	for _, u := range leaving {
		if other := q.awaited[u.key]; other != nil {
			other.awaits-- // it has lost the capacity, and was notified
		}
		q.awaited[u.key] = e
		e.awaits++
	}
}

func (q *queue) awaitNobody(e *entry) {
	if e.awaits > 0 {
		maps.DeleteFunc(q.awaited, func(_ unitKey, other *entry) bool { return other == e })
		e.awaits = 0
	}
}

// left records that a unit is gone.
func (q *queue) left(key unitKey) {
	e := q.awaited[key]
	if e == nil {
		return
	}
	delete(q.awaited, key)
	if e.awaits--; e.awaits > 0 {
		return
	}
	e.failures, e.until = 0, time.Time{}
	e.preemptions, e.preemptAfter = 0, time.Time{}
	q.reconsider(e)
}
