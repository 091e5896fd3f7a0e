package workloop

import (
	"container/heap"
	"time"
)

// delay adds a key at a later time.
type delay[K comparable, C any] struct {
	at       instant
	cause    C
	priority Priority
	near     bool // the queue is not idle meanwhile: a retry with a short back-off, or a change of a key that rests

	item  *item[K, C]
	seq   uint64 // orders delays that end together
	index int    // in the heap
}

// nearRetry is the longest back-off that Idle waits for. The first few retries, such as after a conflict with a stale cache,
// are part of the work; a key that keeps failing is not.
const nearRetry = 200 * time.Millisecond

// AddAfter adds a key after a delay. Of several delays for one key, the one that ends first counts.
func (q *Queue[K, C]) AddAfter(key K, cause C, wait time.Duration) {
	if wait <= 0 {
		q.Add(key, cause)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.schedule(q.item(key), delay[K, C]{at: q.now().add(wait), cause: cause})
	}
}

// Retry adds a key after its back-off, which it returns. The back-off doubles with every call until Forget.
func (q *Queue[K, C]) Retry(key K, cause C) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return q.backoff.Delay(0)
	}
	return q.retry(q.item(key), cause)
}

func (q *Queue[K, C]) retry(it *item[K, C], cause C) time.Duration {
	wait := q.backoff.Delay(it.failures)
	it.failures++
	q.schedule(it, delay[K, C]{at: q.now().add(wait), cause: cause, near: wait <= nearRetry})
	return wait
}

// Forget resets the back-off of a key. A pending delay stays.
func (q *Queue[K, C]) Forget(key K) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if it := q.items[key]; it != nil {
		it.failures = 0
		q.retire(it)
	}
}

func (q *Queue[K, C]) schedule(it *item[K, C], want delay[K, C]) {
	q.delays++
	fresh := it.delay == nil
	if fresh {
		it.delay = &delay[K, C]{item: it, at: want.at, seq: q.delays}
		heap.Push(&q.delayed, it.delay)
	}
	d := it.delay
	if want.near && !d.near {
		d.near = true
		q.near++
	}
	if !fresh && want.at >= d.at {
		if want.near { // a change that joins a resync keeps its priority
			d.priority = min(d.priority, want.priority)
		}
		return
	}
	d.at, d.cause, d.priority, d.seq = want.at, want.cause, want.priority, q.delays
	heap.Fix(&q.delayed, d.index)
	if d.index == 0 {
		q.arm()
	}
}

func (q *Queue[K, C]) unschedule(d *delay[K, C]) {
	heap.Remove(&q.delayed, d.index)
	d.item.delay = nil
	if d.near {
		q.near--
	}
}

// arm sets the timer to the earliest delay.
func (q *Queue[K, C]) arm() {
	if len(q.delayed) == 0 {
		return
	}
	wait := q.delayed[0].at.sub(q.now())
	if q.timer == nil {
		q.timer = time.AfterFunc(wait, q.onTimer)
	} else {
		q.timer.Reset(wait)
	}
}

// onTimer may run when no delay has ended.
func (q *Queue[K, C]) onTimer() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addDue()
	q.arm()
	q.notifyIdle()
}

func (q *Queue[K, C]) addDue() {
	for now := q.now(); len(q.delayed) > 0 && q.delayed[0].at <= now; {
		d := q.delayed[0]
		q.unschedule(d)
		q.add(d.item, d.cause, d.priority)
	}
}

// delayHeap implements heap.Interface.
type delayHeap[K comparable, C any] []*delay[K, C]

func (h delayHeap[K, C]) Len() int { return len(h) }

func (h delayHeap[K, C]) Less(i, j int) bool {
	if h[i].at == h[j].at {
		return h[i].seq < h[j].seq
	}
	return h[i].at < h[j].at
}

func (h delayHeap[K, C]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *delayHeap[K, C]) Push(x any) {
	d := x.(*delay[K, C])
	d.index = len(*h)
	*h = append(*h, d)
}

func (h *delayHeap[K, C]) Pop() any {
	old := *h
	d := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return d
}
