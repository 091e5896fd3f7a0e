package workloop

import "math"

// absences keeps a key that no source holds from the workers until the sources have caught up with its last Enqueue. A key that
// was stored and then enqueued is therefore not handed out as absent. Calls of Enqueue are numbered from 1.
type absences[K comparable, C any] struct {
	enqueues  uint64        // the number of the latest call
	confirmed uint64        // the sources have reported everything that was stored before this call
	awaited   uint64        // the latest call that a parked key waits for
	parked    list[K, C]    // the keys that wait
	signal    chan struct{} // see Parked
}

// AllConfirmed is the argument of Confirm if no source can catch up.
const AllConfirmed = math.MaxUint64

// maxOutrun keeps a key from starving if it is enqueued again during every catch-up. Once so many catch-ups have confirmed its
// absence, it is handed out, and queued again for the calls of Enqueue that they have not covered.
const maxOutrun = 3

// Enqueue is Add for a key that the caller may have stored just now.
func (q *Queue[K, C]) Enqueue(key K, cause C) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	it := q.item(key)
	q.enqueues++
	it.enqueued = q.enqueues
	q.add(it, cause, Normal)
}

// Enqueues returns the number of the latest Enqueue, and of the latest that a key waits for, which is 0 if none waits.
func (q *Queue[K, C]) Enqueues() (latest, awaited uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.parked.len == 0 {
		return q.enqueues, 0
	}
	return q.enqueues, q.awaited
}

// Parked returns a channel that receives after keys have begun to wait for Confirm.
func (q *Queue[K, C]) Parked() <-chan struct{} { return q.signal }

// Confirm reports that the sources have caught up with the Enqueue of the given number. A new source may lower it.
func (q *Queue[K, C]) Confirm(number uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.confirmed = number
	for it := q.parked.first; it != nil; {
		next := it.next
		if it.parkedAt <= number {
			it.confirmations++
			q.unpark(it)
		}
		it = next
	}
}

func (q *Queue[K, C]) unconfirmed(it *item[K, C]) bool {
	return it.enqueued > q.confirmed && it.holders == 0
}

// park removes the unconfirmed keys from the front of a list. It runs just before a key is chosen, because a source may remove
// a key while it is ready.
func (q *Queue[K, C]) park(l *list[K, C]) {
	for it := l.first; it != nil && q.unconfirmed(it) && it.confirmations < maxOutrun; it = l.first {
		it.parkedAt = it.enqueued
		q.awaited = max(q.awaited, it.enqueued)
		q.parked.push(it)
		select {
		case q.signal <- struct{}{}:
		default:
		}
	}
}

func (q *Queue[K, C]) unpark(it *item[K, C]) {
	q.ready.push(it)
	q.wake.Signal()
}
