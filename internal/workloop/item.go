package workloop

import (
	"math"
	"time"
)

// instant is a reading of the monotonic clock, counted from the creation of a queue. It is cheaper to read and to store than
// a time.Time. Zero means never.
type instant time.Duration

// add saturates, so that a huge delay does not end in the past.
func (t instant) add(d time.Duration) instant { return t + min(instant(d), math.MaxInt64-t) }

func (t instant) sub(u instant) time.Duration { return time.Duration(t - u) }

// item holds all of a queue's state for one key, so that a reconcile costs a single map lookup.
//
// It is in at most one of the queue's lists. It can have a delay in addition, unless it is retired.
type item[K comparable, C any] struct {
	key        K
	list       *list[K, C]
	prev, next *item[K, C]
	delay      *delay[K, C]

	causes     C       // since the key was last handed out
	queued     instant // when it became ready, or was added while running
	began      instant // when it was handed out, if it is running
	restUntil  instant // it does not become ready before then
	failures   int
	holders    int32 // the number of sources that have the key
	dropped    bool  // DropRecord was called while it was running
	hangLogged bool  // the watchdog has reported a hang, and no reconcile has ended in time since
	last       record[C]
	streak     *streak // nil unless the last reconcile failed

	enqueued, parkedAt uint64 // the numbers of its last Enqueue, and of the one that it waits for while it is parked
	confirmations      int    // of its absence, since it was last handed out
}

// list is a doubly linked list of items. Unlike container/list, it does not allocate.
type list[K comparable, C any] struct {
	first, last *item[K, C]
	len         int
}

// push moves an item to the end of l.
func (l *list[K, C]) push(it *item[K, C]) {
	it.unlink()
	it.list, it.prev = l, l.last
	if l.last == nil {
		l.first = it
	} else {
		l.last.next = it
	}
	l.last = it
	l.len++
}

func (it *item[K, C]) unlink() {
	l := it.list
	if l == nil {
		return
	}
	if it.prev == nil {
		l.first = it.next
	} else {
		it.prev.next = it.next
	}
	if it.next == nil {
		l.last = it.prev
	} else {
		it.next.prev = it.prev
	}
	l.len--
	it.list, it.prev, it.next = nil, nil, nil
}
