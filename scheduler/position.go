package scheduler

import (
	"slices"
	"sort"
)

// position returns a unit's place among those that wait for a target, from 1, or 0 if it is not in the queue.
func (q *queue) position(key unitKey) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	if e == nil {
		return 0
	}

	q.rerank(e.lane)
	n := 1
	for _, l := range q.lanes {
		q.rerank(l)
		n += l.countBefore(e)
	}

	// A unit that is being decided or bound no longer waits for a target.
	for other := range q.taken {
		if other.state != deciding {
			delete(q.taken, other)
		} else if other.before(e) {
			n--
		}
	}
	return n
}

// countBefore returns how many of the lane's entries come before e, which may be of another lane.
func (l *lane) countBefore(e *entry) int {
	return sort.Search(len(l.entries), func(i int) bool { return !l.entries[i].before(e) })
}

// insert gives an entry its unit's current priority, and its place among the lane's entries.
func (l *lane) insert(e *entry) {
	e.priority, e.urgent = e.unit.Priority(), e.unit.Urgent
	l.entries = slices.Insert(l.entries, l.countBefore(e), e)
}

// remove moves the shorter side, since units mostly leave near the front of a long queue.
func (l *lane) remove(e *entry) {
	at := l.countBefore(e)
	if at >= len(l.entries)/2 {
		l.entries = slices.Delete(l.entries, at, at+1)
		return
	}
	copy(l.entries[1:], l.entries[:at])
	l.entries[0] = nil
	l.entries = l.entries[1:]
}
