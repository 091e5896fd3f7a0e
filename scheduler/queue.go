package scheduler

import (
	"container/heap"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/controller"
)

// queue holds the units that wait: ready ones in a heap, parked ones until an event could help them, and those that
// back off until their time has come. A unit is in at most one of the three. The mutex is never held while waiting.
type queue struct {
	mu       sync.Mutex
	entries  map[controller.Key]*entry
	gangs    map[gang]map[*entry]struct{}
	ready    readyHeap
	parked   map[*entry]struct{}
	awaited  map[controller.Key]*entry // those for whom a placed unit leaves, by that one
	events   [maxMissed]Event          // the last ones
	happens  uint64                    // how many there have been
	wake     chan struct{}             // a token: there may be something ready
	initial  time.Duration
	longest  time.Duration
	closed   bool
	busy     bool          // the last tryPop has returned a unit
	drained  chan struct{} // closed when tryPop finds nothing; nil unless a caller waits for that
	flush    *time.Timer   // set while units are parked
	requeues func(rejectedBy []string, u *Unit, e Event) bool
}

type entry struct {
	unit       *Unit
	since      time.Time // first seen: age decides between equal priorities
	queued     time.Time // when it entered the queue
	began      time.Time // when its last attempt began
	attempts   int
	rejectedBy []string
	state      entryState
	index      int         // in the heap
	until      time.Time   // end of the back-off
	timer      *time.Timer // while backing off
	begun      uint64      // how many events there had been when it was taken to be decided
	again      bool        // whatever is being decided, decide again
	awaits     int         // how many units have yet to leave for it
	why        string      // what keeps it waiting although it may fit: others of its gang
	told       string      // the last event that said why it waits
	toldAt     time.Time
}

// parkedAtMost is when a unit is tried again that no event helped: what it waits for may be something that nobody tells of. Source: kube-scheduler.
const parkedAtMost = 5 * time.Minute

// eventAge is when an event is written again that still holds: servers forget it after an hour.
const eventAge = 50 * time.Minute

// maxMissed is how many events a unit's cycle may miss before it is simply repeated.
const maxMissed = 64

type entryState int

const (
	ready entryState = iota
	deciding
	parked
	backingOff
)

func newQueue(initial, longest time.Duration, requeues func([]string, *Unit, Event) bool) *queue {
	return &queue{
		entries: make(map[controller.Key]*entry), gangs: make(map[gang]map[*entry]struct{}), parked: make(map[*entry]struct{}),
		awaited: make(map[controller.Key]*entry), wake: make(chan struct{}, 1), initial: initial, longest: longest, requeues: requeues,
	}
}

// put adds a unit, or takes its new state. A parked unit whose object changed is ready again when its change could
// matter (spec or labels, told by changed).
func (q *queue) put(u *Unit, changed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e, ok := q.entries[u.key]
	if ok && e.unit.Object.GetUID() != u.Object.GetUID() {
		q.drop(e)
		ok = false
	}
	if !ok {
		e = &entry{unit: u, since: u.Object.GetCreationTimestamp().Time, queued: time.Now(), index: -1}
		if now := time.Now().Round(0); e.since.After(now) { // created before the clock was set back: do not queue it behind all later units
			e.since = now
		}
		q.entries[u.key] = e
		q.enlist(e)
		q.makeReady(e)
		return
	}
	q.dismiss(e)
	e.unit = u
	q.enlist(e)
	switch {
	case e.state == ready:
		heap.Fix(&q.ready, e.index)
	case changed && e.state == parked:
		q.release(e, time.Now())
	case changed && e.state == deciding:
		e.again = true
	}
}

// remove forgets a unit that is gone or bound.
func (q *queue) remove(key controller.Key) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e, ok := q.entries[key]; ok {
		q.drop(e)
	}
}

func (q *queue) drop(e *entry) {
	if e.state == ready && e.index >= 0 {
		heap.Remove(&q.ready, e.index)
	}
	if e.timer != nil {
		e.timer.Stop()
	}
	delete(q.parked, e)
	delete(q.entries, e.unit.key)
	q.dismiss(e)
	q.awaitNobody(e)
}

func (q *queue) enlist(e *entry) {
	if e.unit.gang == (gang{}) {
		return
	}
	members := q.gangs[e.unit.gang]
	if members == nil {
		members = make(map[*entry]struct{})
		q.gangs[e.unit.gang] = members
	}
	members[e] = struct{}{}
}

func (q *queue) dismiss(e *entry) {
	members := q.gangs[e.unit.gang]
	if delete(members, e); len(members) == 0 {
		delete(q.gangs, e.unit.gang)
	}
}

// pop waits for the next unit. Its entry stays until done, retry or park.
func (q *queue) pop(ctx context.Context) (*entry, *Unit, error) {
	for {
		if e, u := q.tryPop(); e != nil {
			return e, u, nil
		}
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case <-q.wake:
		}
	}
}

func (q *queue) tryPop() (*entry, *Unit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy = len(q.ready) > 0; !q.busy {
		notify(&q.drained)
		return nil, nil
	}
	e := heap.Pop(&q.ready).(*entry)
	q.begin(e)
	return e, e.unit
}

func (q *queue) begin(e *entry) {
	e.state, e.begun, e.again, e.why = deciding, q.happens, false, ""
	e.began = time.Now()
	e.attempts++
}

// members is how many units of a gang exist that are not placed.
func (q *queue) members(g gang) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.gangs[g])
}

// gather takes the others of a unit's gang, whatever they wait for, to be decided with it.
func (q *queue) gather(e *entry) []*gangUnit {
	q.mu.Lock()
	defer q.mu.Unlock()
	var others []*entry
	for other := range q.gangs[e.unit.gang] {
		if other.state == deciding {
			continue
		}
		if other.state == ready {
			heap.Remove(&q.ready, other.index)
		}
		if other.timer != nil {
			other.timer.Stop()
		}
		delete(q.parked, other)
		q.begin(other)
		others = append(others, other)
	}
	slices.SortFunc(others, func(a, b *entry) int {
		if a.before(b) {
			return -1
		}
		return 1
	})
	out := make([]*gangUnit, len(others))
	for i, other := range others {
		out[i] = &gangUnit{e: other, u: other.unit}
	}
	return out
}

// explain notes why a unit waits for others, and whether it was tried at all: if not, it need not back off. It says false if the unit does not wait any
// more.
func (q *queue) explain(e *entry, why string, tried bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e.why = why; !tried {
		e.attempts--
	}
	return q.entries[e.unit.key] == e
}

// why is what was noted of a unit.
func (q *queue) why(key controller.Key) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e, ok := q.entries[key]; ok {
		return e.why
	}
	return ""
}

// knows says whether a unit waits.
func (q *queue) knows(key controller.Key) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries[key] != nil
}

// park puts a unit aside that fits nowhere. If something happened since its cycle began that could help it, it is tried again.
func (q *queue) park(e *entry, rejectedBy []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] != e {
		return // gone meanwhile
	}
	e.rejectedBy = rejectedBy
	e.state = parked
	e.until = time.Now().Add(q.backoff(e.attempts))
	q.parked[e] = struct{}{}
	if q.flush == nil && !q.closed {
		q.flush = time.AfterFunc(parkedAtMost, q.releaseAll)
	}
	if e.again || q.missed(e) {
		q.release(e, time.Now())
	}
}

// releaseAll tries all parked units again. That they are tried together lets equal ones share a decision.
func (q *queue) releaseAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.flush = nil
	now := time.Now()
	for e := range q.parked {
		q.release(e, now)
	}
}

// news notes what a unit is told of why it waits. It says false if that is known, and an event about it still there.
func (q *queue) news(key controller.Key, message string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e, ok := q.entries[key]
	now := time.Now()
	if !ok || e.told == message && now.Sub(e.toldAt) < eventAge {
		return !ok
	}
	e.told, e.toldAt = message, now
	return true
}

// missed says whether something happened while a unit was being decided that could help it.
func (q *queue) missed(e *entry) bool {
	if q.happens-e.begun > maxMissed {
		return true // not all of it is known any more
	}
	for n := e.begun; n < q.happens; n++ {
		if q.requeues(e.rejectedBy, e.unit, q.events[n%maxMissed]) {
			return true
		}
	}
	return false
}

// holds says whether an entry's unit still waits.
func (q *queue) holds(e *entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries[e.unit.key] == e
}

// rouse tries a unit again, whatever it waits for.
func (q *queue) rouse(key controller.Key) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e, ok := q.entries[key]
	switch {
	case ok && e.state == parked:
		q.release(e, time.Now())
	case ok && e.state == deciding:
		e.again = true
	}
}

// retry tries a unit again after its back-off.
func (q *queue) retry(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] != e {
		return
	}
	now := time.Now()
	e.until = now.Add(q.backoff(e.attempts))
	q.release(e, now)
}

// await notes who leaves for a unit: when the last of them is gone, it is tried again at once, however often it was before.
func (q *queue) await(e *entry, leaving []*Unit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.awaitNobody(e)
	if q.entries[e.unit.key] != e {
		return
	}
	for _, u := range leaving {
		if other := q.awaited[u.key]; other != nil {
			other.awaits-- // it has lost the room, and was told
		}
		q.awaited[u.key] = e
		e.awaits++
	}
}

func (q *queue) awaitNobody(e *entry) {
	if e.awaits > 0 {
		maps.DeleteFunc(q.awaited, func(_ controller.Key, other *entry) bool { return other == e })
		e.awaits = 0
	}
}

// left notes that a unit is gone.
func (q *queue) left(key controller.Key, now time.Time) {
	e := q.awaited[key]
	if e == nil {
		return
	}
	delete(q.awaited, key)
	if e.awaits--; e.awaits > 0 {
		return
	}
	e.attempts, e.until = 0, now
	switch e.state {
	case parked:
		q.release(e, now)
	case backingOff:
		e.timer.Stop()
		q.makeReady(e)
	case deciding:
		e.again = true
	}
}

// happened moves the parked units that an event could help.
func (q *queue) happened(ev Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.events[q.happens%maxMissed] = ev
	q.happens++
	now := time.Now()
	if ev.Kind == UnitGone {
		q.left(ev.Unit.key, now)
	}
	for e := range q.parked {
		if q.requeues(e.rejectedBy, e.unit, ev) {
			q.release(e, now)
		}
	}
}

func (q *queue) release(e *entry, now time.Time) {
	delete(q.parked, e)
	wait := e.until.Sub(now)
	if wait <= 0 {
		q.makeReady(e)
		return
	}
	if q.closed {
		return
	}
	e.state = backingOff
	e.timer = time.AfterFunc(wait, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.entries[e.unit.key] == e && e.state == backingOff {
			q.makeReady(e)
		}
	})
}

func (q *queue) makeReady(e *entry) {
	e.state = ready
	heap.Push(&q.ready, e)
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *queue) backoff(attempts int) time.Duration {
	if attempts == 0 {
		return 0
	}
	d := q.initial
	for range attempts - 1 {
		if d *= 2; d >= q.longest {
			return q.longest
		}
	}
	return d
}

// waiting lists the units that are not bound, for metrics and tests.
func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.entries)
}

// close ends the timers.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	if q.flush != nil {
		q.flush.Stop()
	}
	for _, e := range q.entries {
		if e.timer != nil {
			e.timer.Stop()
		}
	}
}

type readyHeap []*entry

func (h readyHeap) Len() int           { return len(h) }
func (h readyHeap) Less(i, j int) bool { return h[i].before(h[j]) }

func (a *entry) before(b *entry) bool {
	if pa, pb := a.unit.Priority(), b.unit.Priority(); pa != pb {
		return pa > pb
	}
	if !a.since.Equal(b.since) {
		return a.since.Before(b.since)
	}
	return a.unit.key.String() < b.unit.key.String()
}

func (h readyHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *readyHeap) Push(x any) {
	e := x.(*entry)
	e.index = len(*h)
	*h = append(*h, e)
}

func (h *readyHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	e.index = -1
	return e
}
