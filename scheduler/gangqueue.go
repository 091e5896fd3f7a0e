package scheduler

import (
	"slices"
	"time"
)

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
		delete(q.gangUntil, e.unit.gang)
	}
	if e.cohort != nil && e.cohort.key.gangs {
		q.reconsiderGang(e.unit.gang) // it no longer has the shape of its cohort
	}
}

// members returns the number of unplaced units of a gang.
func (q *queue) members(g gang) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.gangs[g])
}

// waitingOf returns the units of a gang that are in the queue.
func (q *queue) waitingOf(g gang) (units []*Unit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for e := range q.gangs[g] {
		units = append(units, e.unit)
	}
	return units
}

// gather takes the other members of a unit's gang, whatever they are waiting for, to be decided with it. It returns all members in queue
// order.
func (q *queue) gather(e *entry, u *Unit) []*gangUnit {
	q.mu.Lock()
	defer q.mu.Unlock()
	members := []*gangUnit{{e: e, u: u}}
	for other := range q.gangs[u.gang] {
		if other.state == deciding {
			continue
		}
		if other.state == parked {
			other.woken = e.woken
		}
		q.begin(other)
		members = append(members, &gangUnit{e: other, u: other.unit})
	}
	slices.SortFunc(members, func(a, b *gangUnit) int {
		if a.e.before(b.e) {
			return -1
		}
		return 1
	})
	return members
}

// backsOff reports whether a member of a gang is in back-off.
func (q *queue) backsOff(g gang) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return time.Until(q.gangUntil[g]) > 0
}

// joinBackoff abandons an attempt, and makes e back off for as long as any member of its gang does.
func (q *queue) joinBackoff(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] == e {
		e.until = q.gangUntil[e.unit.gang]
		e.attempts--
		q.release(e, &q.woken)
	}
}

// reconsiderGang tries a parked gang again. One member is enough, since it gathers the others.
func (q *queue) reconsiderGang(g gang) {
	for e := range q.gangs[g] {
		if e.cohort != nil {
			q.reconsider(e)
			return
		}
	}
}

// rulesChanged requeues the members of a plugin's gangs whose position or cohort depends on rules that no longer hold.
func (q *queue) rulesChanged(plugin string, rules func(*Unit) (Gang, *Verdict)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for g, members := range q.gangs {
		if g.plugin != plugin {
			continue
		}
		for e := range members {
			outdated := e.priority != e.unit.Priority()
			if c := e.cohort; !outdated && c != nil && c.key.gangs {
				now, v := rules(e.unit)
				outdated = v != nil || now.Min != c.key.min || now.Topology != c.key.topology
			}
			if outdated {
				q.reconsider(e)
			}
		}
	}
}

// oneOfEachGang returns a waiting member of each gang.
func (q *queue) oneOfEachGang() (units []*Unit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, members := range q.gangs {
		for e := range members {
			units = append(units, e.unit)
			break
		}
	}
	return units
}

// explain records why a unit is waiting for others, and whether it was tried at all. It returns false if the unit is no longer waiting.
func (q *queue) explain(e *entry, why string, tried bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e.why = why; !tried {
		e.attempts--
	}
	return q.entries[e.unit.key] == e
}

// why returns the reason that explain recorded for a unit.
func (q *queue) why(key unitKey) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e, ok := q.entries[key]; ok {
		return e.why
	}
	return ""
}
