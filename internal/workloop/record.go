package workloop

import "time"

// record is the last completed reconcile of a key. The zero value means none.
type record[C any] struct {
	began   instant
	took    time.Duration
	again   time.Duration // from its end to the retry or requeue that it asked for
	causes  C
	message string
	err     error
}

// maxRetired is the number of records that are kept for keys with no pending work that no source holds.
const maxRetired = 10000

// Status is the state of a key. A zero time means that the event does not apply.
type Status[C any] struct {
	Began   time.Time // of the last completed reconcile, like the next four fields
	Took    time.Duration
	Causes  C
	Message string
	Err     error

	Failures              int
	Next, Queued, Running time.Time
	Held                  bool
}

// Status returns the state of a key.
func (q *Queue[K, C]) Status(key K) Status[C] {
	q.mu.Lock()
	defer q.mu.Unlock()
	it := q.items[key]
	if it == nil {
		return Status[C]{}
	}
	now := time.Now()
	epoch := now.Add(-now.Sub(q.epoch)) // by the current wall clock, which may have been set since
	wall := func(t instant) time.Time {
		if t == 0 {
			return time.Time{}
		}
		return epoch.Add(time.Duration(t))
	}
	r := it.last
	s := Status[C]{
		Began: wall(r.began), Took: r.took, Causes: r.causes, Message: r.message, Err: r.err,
		Failures: it.failures, Queued: wall(it.queued), Running: wall(it.began), Held: it.holders > 0,
	}
	if r.again > 0 {
		s.Next = s.Began.Add(r.took).Add(r.again)
	}
	if r.err != nil {
		s.Failures = max(1, s.Failures) // a terminal error resets the back-off
	}
	return s
}

// DropRecord forgets the last reconcile of a key whose object was deleted.
func (q *Queue[K, C]) DropRecord(key K) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if it := q.items[key]; it != nil {
		it = q.item(key)
		it.last, it.dropped = record[C]{}, true
		q.endStreak(it)
		q.retire(it)
	}
}

// retire bounds the memory for an item that has no pending work. It ignores other items. The caller must not use it afterward.
func (q *Queue[K, C]) retire(it *item[K, C]) {
	pending := it.list != nil || it.delay != nil || it.failures > 0
	pinned := it.streak != nil && it.streak.pinned
	if pending || pinned || it.holders > 0 {
		return
	}
	if it.last.began == 0 && it.restUntil == 0 {
		q.discard(it)
		return
	}
	q.retired.push(it)
	// Looking at two items lets the list shrink again after resting keys have made it exceed the limit.
	for range min(2, q.retired.len-maxRetired) {
		oldest := q.retired.first
		if oldest.restUntil != 0 && oldest.restUntil > q.now() {
			q.retired.push(oldest)
			continue
		}
		q.discard(oldest)
	}
}

// maxSpare bounds the memory that a burst of keys leaves behind for reuse to about 2 MB.
const maxSpare = 10000

func (q *Queue[K, C]) discard(it *item[K, C]) {
	it.unlink()
	q.endStreak(it)
	delete(q.items, it.key)
	*it = item[K, C]{}
	if len(q.spare) < maxSpare {
		q.spare = append(q.spare, it)
	}
}

func (q *Queue[K, C]) newItem() *item[K, C] {
	last := len(q.spare) - 1
	if last < 0 {
		return new(item[K, C])
	}
	it := q.spare[last]
	q.spare[last], q.spare = nil, q.spare[:last]
	return it
}
