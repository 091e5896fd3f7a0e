package scheduler

import (
	"cmp"
	"container/heap"
	"context"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// queue holds the units that wait. An entry is in one place: ready in its lane, in woken, parked in a cohort, backing off, or being
// decided.
//
// A unit that may fit again goes to woken, not to its lane. It joins the others when a new pass begins, or when a unit has found a
// target and must let earlier ones go first (see outranked). Otherwise a stream of events could keep the same few units, which
// never fit, at the front of the queue.
//
// The mutex is never held while waiting.
type queue struct {
	mu        sync.Mutex
	entries   map[unitKey]*entry
	gangs     map[gang]map[*entry]struct{}
	gangUntil map[gang]time.Time // when the last back-off of a member ends
	lanes     map[string]*lane
	rank      func(namespace string) float64 // nil without a Ranker
	woken     entryHeap
	cohorts   map[cohortKey]*cohort
	quotas    map[string]*reservedQuota // by namespace
	midPass   bool                      // the last unit taken came from woken
	reports   int                       // how many more units may get a new reason in this pass
	awaited   map[unitKey]*entry        // those for whom a placed unit leaves, by that one
	streaks   map[*entry]failureStreak  // the latest of each entry that has had one
	taken     map[*entry]struct{}       // those that are being decided, and some that were; see position
	events    [maxMissed]Event          // the last ones
	happens   uint64                    // how many there have been
	epochs    epochs                    // each event ends one; it needs no lock
	wake      chan struct{}             // a token: there may be something ready
	initial   time.Duration
	longest   time.Duration
	closed    bool
	busy      bool          // the last tryPop has returned a unit
	drained   chan struct{} // closed when tryPop finds nothing; nil unless a caller waits for that
	flush     *time.Timer   // set while units are parked
	requeues  func(rejectedBy []string, u *Unit, e Event) bool

	// speculative reports whether an event that passes requeues is unlikely to help. Nil means that none is.
	speculative func(rejectedBy []string, u *Unit, e Event) bool
}

type entry struct {
	unit     *Unit
	key      string    // the unit's, which decides between equal ages
	kind     uint64    // the index of its kind, which decides between equal keys
	priority int32     // the unit's when it was last queued: that of a gang can change, but the order of a heap must not
	urgent   bool      // likewise
	since    time.Time // first seen: age decides between equal priorities
	queued   time.Time // when it entered the queue
	began    time.Time // when its last attempt began
	attempts int
	lane     *lane
	state    entryState
	heap     *entryHeap // that it is in, or nil
	index    int        // in the heap
	cohort   *cohort    // that it is parked in or leads, or nil
	woken    bool       // it came through queue.woken
	begun    uint64     // how many events there had been when it was taken to be decided
	again    bool       // whatever is being decided, decide again
	awaits   int        // how many units have yet to leave for it
	why      string     // what keeps it waiting although it may fit: others of its gang
	told     string     // the last event that said why it waits
	toldAt   time.Time

	failures     int
	until        time.Time // end of the back-off after a failure
	preemptions  int
	preemptAfter time.Time   // end of the back-off after an attempt to free capacity
	beganEarly   bool        // this attempt began before preemptAfter
	postponed    bool        // this attempt could not preempt yet, so another is due at preemptAfter
	due          time.Time   // when a speculative event gets its attempt; zero if there was none
	timer        *time.Timer // for until, preemptAfter or due

	reserved *reservedTarget // nil until it reserves capacity; only the scheduler's loop uses this

	byPeers     bool // a plugin that looks at other units has rejected it; only the scheduler's loop uses this
	writeFailed bool // its last binding as a member of a gang has failed; only the goroutine that binds it uses this
}

// eventAge is when an event is written again that still holds: servers forget it after an hour.
const eventAge = 50 * time.Minute

// reportsPerPass limits the writes that one change of the cluster causes. Other units get their new reason at the periodic retry.
const reportsPerPass = 32

type entryState int

const (
	ready entryState = iota // or woken
	deciding
	parked
	backingOff
)

func newQueue(initial, longest time.Duration, requeues func([]string, *Unit, Event) bool) *queue {
	return &queue{
		entries: make(map[unitKey]*entry), gangs: make(map[gang]map[*entry]struct{}), cohorts: make(map[cohortKey]*cohort),
		gangUntil: make(map[gang]time.Time), lanes: make(map[string]*lane), quotas: make(map[string]*reservedQuota),
		awaited: make(map[unitKey]*entry), wake: make(chan struct{}, 1), initial: initial, longest: longest, requeues: requeues,
		streaks: make(map[*entry]failureStreak), taken: make(map[*entry]struct{}),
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
		e = &entry{unit: u, key: u.key.String(), kind: u.key.kindIndex(), since: u.Object.GetCreationTimestamp().Time, queued: time.Now()}
		if now := time.Now().Round(0); e.since.After(now) { // created before the clock was set back: do not queue it behind all later units
			e.since = now
		}
		q.entries[u.key] = e
		q.joinLane(e)
		q.enlist(e)
		q.push(e, &e.lane.ready)
		return
	}
	if e.unit.gang != u.gang {
		q.dismiss(e)
	}
	e.unit = u
	q.enlist(e)
	if changed {
		q.reconsider(e)
	}
}

// remove forgets a unit that is gone or bound.
func (q *queue) remove(key unitKey) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e, ok := q.entries[key]; ok {
		q.drop(e)
	}
}

func (q *queue) drop(e *entry) {
	q.dismiss(e)
	q.detach(e)
	q.leaveLane(e)
	delete(q.entries, e.unit.key)
	delete(q.streaks, e)
	delete(q.taken, e)
	q.awaitNobody(e)
	q.releaseQuotaLocked(e.unit)
}

// push makes an entry that is in no heap ready or woken.
func (q *queue) push(e *entry, to *entryHeap) {
	e.state, e.woken = ready, to == &q.woken
	if e.priority != e.unit.Priority() || e.urgent != e.unit.Urgent {
		e.lane.remove(e)
		e.lane.insert(e)
	}
	heap.Push(to, e)
	q.signal()
}

func (q *queue) signal() { rungroup.Notify(q.wake) }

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
	if !q.midPass || q.first() == nil {
		q.beginPass()
	}
	e := q.first()
	if q.busy = e != nil; !q.busy {
		notify(&q.drained)
		return nil, nil
	}
	q.begin(e)
	q.midPass = e.woken
	return e, e.unit
}

func (q *queue) beginPass() {
	q.reports = reportsPerPass
	for len(q.woken) > 0 {
		e := heap.Pop(&q.woken).(*entry)
		heap.Push(&e.lane.ready, e)
	}
}

func (q *queue) begin(e *entry) {
	q.detach(e)
	e.state, e.begun, e.again, e.why, e.postponed = deciding, q.happens, false, "", false
	e.began = time.Now()
	e.beganEarly = e.began.Before(e.preemptAfter)
	e.attempts++
	q.taken[e] = struct{}{}
}

// outranked begins a new pass, and reports whether a unit that comes before e is due for an attempt.
func (q *queue) outranked(e *entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.beginPass()
	return q.firstBefore(e) != nil
}

// popBefore takes the next unit of this pass if it comes before e.
func (q *queue) popBefore(e *entry) (*entry, *Unit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first := q.firstBefore(e)
	if first == nil {
		return nil, nil
	}
	q.begin(first)
	return first, first.unit
}

// putBack returns an entry whose attempt was abandoned.
func (q *queue) putBack(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] == e {
		e.attempts--
		q.push(e, &e.lane.ready)
	}
}

// knows says whether a unit waits.
func (q *queue) knows(key unitKey) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries[key] != nil
}

// holds says whether an entry's unit still waits.
func (q *queue) holds(e *entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries[e.unit.key] == e
}

// news notes what a unit is told of why it waits. It says false if that is known, and an event about it still there.
func (q *queue) news(key unitKey, message string) bool {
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

// muted reports whether a unit keeps its old reason for waiting because too many others have had a new one in this pass.
func (q *queue) muted(key unitKey, message string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e, ok := q.entries[key]
	if !ok || !e.woken || e.told == "" || e.told == message {
		return false
	}
	q.reports--
	return q.reports < 0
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

// entryHeap has the first entry of the queue's order on top.
type entryHeap []*entry

func (h *entryHeap) Len() int           { return len(*h) }
func (h *entryHeap) Less(i, j int) bool { return (*h)[i].before((*h)[j]) }

func (e *entry) before(other *entry) bool {
	if e.priority != other.priority {
		return e.priority > other.priority
	}
	if e.urgent != other.urgent {
		return e.urgent
	}
	if order := cmp.Compare(e.lane.rank, other.lane.rank); order != 0 {
		return order < 0
	}
	if !e.since.Equal(other.since) {
		return e.since.Before(other.since)
	}
	if !e.queued.Equal(other.queued) { // creation times have whole seconds
		return e.queued.Before(other.queued)
	}
	if e.key != other.key {
		return e.key < other.key
	}
	return e.kind < other.kind
}

func (h *entryHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *entryHeap) Push(x any) {
	e := x.(*entry)
	e.heap, e.index = h, len(*h)
	*h = append(*h, e)
}

func (h *entryHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	e.heap = nil
	return e
}
