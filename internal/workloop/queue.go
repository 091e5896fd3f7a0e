package workloop

import (
	"context"
	"sync"
	"time"
)

// Queue holds keys that wait for a worker. A key is in it at most once. A key that is added while it is running becomes ready
// when it is done. Keys of one priority are handed out in the order in which they became ready.
//
// Unexported methods need mu, unless they are the callback of a timer or a context.
type Queue[K comparable, C any] struct {
	backoff Backoff
	merge   func(old, next C) C
	epoch   time.Time

	absences[K, C] // guarded by mu

	mu         sync.Mutex
	wake       sync.Cond // a key may be available, or a waiter has to stop
	items      map[K]*item[K, C]
	ready      list[K, C]
	background list[K, C] // ready, with priority Background
	running    list[K, C]
	retired    list[K, C]               // kept only for their record or their rest; oldest first
	spare      []*item[K, C]            // discarded, for reuse
	failing    map[*item[K, C]]struct{} // whose streak lasts, or will by the time of the retry
	delayed    delayHeap[K, C]
	near       int // the number of near delays
	overtaken  int // how often the first background key was passed over
	timer      *time.Timer
	limiter    limiter
	closed     bool
	adds       uint64        // how often a key became ready, or was added while running
	delays     uint64        // how often a key was delayed
	idle       chan struct{} // closed when the queue becomes idle; nil if no caller waits for that
}

// Priority orders ready keys.
type Priority uint8

// The priorities.
const (
	Normal Priority = iota
	Background
)

// maxOvertaken gives background keys every tenth turn, so that constant changes do not starve them.
const maxOvertaken = 9

// NewQueue returns an empty queue. merge combines the causes of a key; it runs under the queue's lock and must be pure.
func NewQueue[K comparable, C any](backoff Backoff, merge func(old, next C) C) *Queue[K, C] {
	q := &Queue[K, C]{backoff: backoff, merge: merge, items: map[K]*item[K, C]{}, failing: map[*item[K, C]]struct{}{}}
	q.epoch = time.Now().Add(-time.Nanosecond) // so that no instant is zero, even in virtual time
	q.wake.L = &q.mu
	q.confirmed, q.signal = AllConfirmed, make(chan struct{}, 1)
	return q
}

func (q *Queue[K, C]) now() instant { return instant(time.Since(q.epoch)) }

// Add makes a key ready. A pending delay stays. After Close it does nothing.
func (q *Queue[K, C]) Add(key K, cause C) { q.Report(key, cause, Normal, 0) }

// Report is Add for a source, which has gained the key (holders is 1), has lost it (-1), or neither (0).
func (q *Queue[K, C]) Report(key K, cause C, priority Priority, holders int32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	it := q.item(key)
	it.holders += holders
	if it.list == &q.parked && it.holders > 0 {
		q.unpark(it)
	}
	q.add(it, cause, priority)
}

// item returns the item of a key that is about to be added or delayed.
func (q *Queue[K, C]) item(key K) *item[K, C] {
	it := q.items[key]
	if it == nil {
		it = q.newItem()
		it.key = key
		q.items[key] = it
	} else if it.list == &q.retired {
		it.unlink()
	}
	return it
}

func (q *Queue[K, C]) add(it *item[K, C], cause C, priority Priority) {
	it.causes = q.merge(it.causes, cause)
	if it.list == &q.background && priority == Normal {
		q.ready.push(it)
	}
	if it.queued != 0 {
		return
	}
	it.queued = q.now()
	if it.list == &q.running || q.makeReady(it, priority) {
		q.adds++
	}
}

// makeReady offers a key to the workers. If the key rests, it delays the key instead and returns false.
func (q *Queue[K, C]) makeReady(it *item[K, C], priority Priority) bool {
	switch {
	case it.restUntil != 0 && it.restUntil > q.now():
		it.queued = 0
		q.schedule(it, delay[K, C]{at: it.restUntil, priority: priority, near: true})
		return false
	case priority == Background:
		q.background.push(it)
	default:
		q.ready.push(it)
	}
	q.wake.Signal()
	return true
}

// Get waits for a ready key, for which the caller must call Done. The error is ErrClosed or that of ctx.
func (q *Queue[K, C]) Get(ctx context.Context) (key K, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ready.len == 0 {
		defer context.AfterFunc(ctx, q.wakeAll)()
	}
	var t task[K, C]
	err = q.take(ctx, &t)
	return t.Key, err
}

// Request describes one reconcile.
type Request[K comparable, C any] struct {
	Key    K
	Causes C
	Held   bool // a source has the key
}

// task is a key that was handed out, with a copy of what the worker needs outside the lock.
type task[K comparable, C any] struct {
	Request[K, C]

	item          *item[K, C]
	queued, began instant
	failures      int
	streak        *streak
}

// take waits for a key and describes it in t. The caller arranges for wakeAll to be called when ctx is canceled.
func (q *Queue[K, C]) take(ctx context.Context, t *task[K, C]) error {
	for ; ; q.wake.Wait() {
		if err := ctx.Err(); err != nil {
			q.wake.Signal() // this waiter may have received the signal for a key
			return err
		}
		if q.closed {
			return ErrClosed
		}
		q.park(&q.ready)
		q.park(&q.background)
		if q.ready.len+q.background.len == 0 {
			continue
		}
		// The limit applies before a key is chosen, so that a change still overtakes the keys that wait.
		now := q.now()
		if q.limiter.rate > 0 && !q.limiter.allow(now, q.wakeAll) {
			continue
		}
		it := q.choose()
		q.running.push(it)
		t.Key, t.Causes, t.Held = it.key, it.causes, it.holders > 0
		t.item, t.queued, t.began, t.failures = it, it.queued, now, it.failures
		t.streak, it.confirmations = it.streak, 0
		var none C
		it.causes, it.queued, it.began, it.dropped = none, 0, now, false
		if q.unconfirmed(it) { // see maxOutrun
			q.add(it, t.Causes, Normal)
		}
		return nil
	}
}

func (q *Queue[K, C]) choose() *item[K, C] {
	if q.background.len == 0 {
		q.overtaken = 0
		return q.ready.first
	}
	if q.ready.len == 0 || q.overtaken == maxOvertaken {
		q.overtaken = 0
		return q.background.first
	}
	q.overtaken++
	return q.ready.first
}

func (q *Queue[K, C]) wakeAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wake.Broadcast()
}

// Done reports that the work on a key from Get has finished. It ignores other keys.
func (q *Queue[K, C]) Done(key K) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if it := q.items[key]; it != nil && it.list == &q.running {
		q.done(it)
	}
}

func (q *Queue[K, C]) done(it *item[K, C]) {
	it.unlink()
	it.began = 0
	if it.queued != 0 && !q.closed {
		q.makeReady(it, Normal)
	}
	q.retire(it)
	q.notifyIdle()
}

// Close drops the waiting keys, makes Get return ErrClosed and stops the timers. Records stay. It may be called repeatedly.
func (q *Queue[K, C]) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	if q.timer != nil {
		q.timer.Stop()
	}
	q.limiter.stop()
	q.delayed, q.near = nil, 0
	for _, it := range q.items {
		it.delay, it.queued, it.failures = nil, 0, 0
		if it.list == &q.ready || it.list == &q.background || it.list == &q.parked {
			it.unlink()
		}
		q.retire(it)
	}
	q.wake.Broadcast()
	q.notifyIdle()
}

// Len returns the number of ready keys.
func (q *Queue[K, C]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ready.len + q.background.len
}
