package scheduler

import (
	"container/heap"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"
)

// cohort holds parked units of one shape: if one of them fits nowhere, neither does any other of the same or a lower priority.
//
// An event that could help wakes only the first member, which becomes the leader. When the leader is taken to be decided, the
// next member replaces it, until one is rejected and returns to the cohort. So an event costs one attempt for each cohort, and
// one for each unit that is placed.
type cohort struct {
	key        cohortKey
	members    entryHeap
	leader     *entry // is ready or woken, and comes before all members; nil if nothing has happened that could help
	rejectedBy []string
}

// cohortKey identifies a cohort. It has either a shape or a single entry.
type cohortKey struct {
	only    *entry
	profile *profile
	shape   string
	lane    *lane

	gangs    bool // the members belong to whole gangs of one shape, with the rules below
	min      int
	topology string
}

// parkedAtMost is how long a unit stays parked if no event helps it: it may be waiting for a change that causes no event. Source:
// kube-scheduler.
const parkedAtMost = 5 * time.Minute

// maxMissed is how many events a unit's cycle may miss before it is simply repeated.
const maxMissed = 64

// park sets a unit aside in a cohort of its own.
func (q *queue) park(e *entry, rejectedBy []string) { q.parkIn(cohortKey{only: e}, e, rejectedBy) }

// parkIn sets aside a unit that fits nowhere. If something that could help has happened since its cycle began, it is tried again.
func (q *queue) parkIn(key cohortKey, e *entry, rejectedBy []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] != e {
		return // gone meanwhile
	}
	key.lane = e.lane // a leader's successor takes its place in the same heap
	c := q.cohorts[key]
	if c == nil {
		c = &cohort{key: key}
		q.cohorts[key] = c
	}
	if first := c.first(); first == nil || first.priority <= e.priority { // the rejection holds for all members
		c.rejectedBy = rejectedBy
		c.recallLeader()
	}
	e.state, e.cohort = parked, c
	heap.Push(&c.members, e)
	if q.flush == nil && !q.closed {
		q.flush = time.AfterFunc(parkedAtMost, q.releaseAll)
	}
	if e.postponed {
		q.releaseAt(e, e.preemptAfter)
	}
	q.catchUp(e, rejectedBy)
	if e.again {
		q.release(e, &q.woken)
	}
}

func (c *cohort) first() *entry {
	if c.leader != nil || len(c.members) == 0 {
		return c.leader
	}
	return c.members[0]
}

func (c *cohort) recallLeader() {
	if e := c.leader; e != nil {
		heap.Remove(e.heap, e.index)
		e.state, c.leader = parked, nil
		heap.Push(&c.members, e)
	}
}

// catchUp offers the cohort of a unit that was just parked the events that happened while the unit was being decided.
func (q *queue) catchUp(e *entry, rejectedBy []string) {
	if q.happens-e.begun > maxMissed { // not all of them are known any more
		q.wakeCohort(e.cohort)
		return
	}
	for n := e.begun; n < q.happens; n++ {
		if q.offer(e, rejectedBy, q.events[n%maxMissed]) {
			return
		}
	}
}

// offer wakes the cohort of a parked unit if an event could help the unit, and reports whether it did. A speculative event makes a
// unit that is a cohort of its own back off first, or each binding would cost an attempt for each such unit.
func (q *queue) offer(e *entry, rejectedBy []string, ev Event) bool {
	if !q.requeues(rejectedBy, e.unit, ev) {
		return false
	}
	mayNotHelp := e.cohort.key.only != nil && q.speculative != nil && q.speculative(rejectedBy, e.unit, ev)
	if mayNotHelp && q.postpone(e) {
		return false
	}
	q.wakeCohort(e.cohort)
	return true
}

// happened wakes the cohorts that an event could help.
func (q *queue) happened(ev Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.happenedLocked(ev)
}

func (q *queue) happenedLocked(ev Event) {
	q.events[q.happens%maxMissed] = ev
	q.happens++
	q.epochs.end()
	if ev.Kind == UnitGone {
		q.left(ev.Unit.key)
	}
	if ev.Kind == UnitChanged && ev.Was == nil && len(q.awaited) > 0 {
		if e := q.awaited[ev.Unit.key]; e != nil { // The victim was not bound yet, so its eviction may have had no effect.
			q.reconsider(e)
		}
	}
	for _, c := range q.cohorts {
		if c.leader == nil {
			q.offer(c.members[0], c.rejectedBy, ev)
		}
	}
}

func (q *queue) wakeCohort(c *cohort) {
	switch {
	case c.key.only != nil: // the only kind of member that can have a back-off
		q.release(c.key.only, &q.woken)
	case c.leader == nil:
		q.promote(c, &q.woken)
	}
}

// promote makes the first member the leader.
func (q *queue) promote(c *cohort, to *entryHeap) {
	c.leader = heap.Pop(&c.members).(*entry)
	c.leader.state, c.leader.woken = ready, true
	heap.Push(to, c.leader)
	q.signal()
}

// detach takes an entry out of its heap and its cohort, and stops its timer. The next member replaces a leader.
func (q *queue) detach(e *entry) {
	from, c := e.heap, e.cohort
	if from != nil {
		heap.Remove(from, e.index)
	}
	timed := e.timer != nil
	if timed {
		e.timer.Stop()
	}
	e.timer, e.due, e.cohort = nil, time.Time{}, nil
	if c == nil {
		return
	}
	if c.leader == e {
		if c.leader = nil; len(c.members) > 0 {
			q.promote(c, from)
		}
	}
	if c.first() == nil {
		delete(q.cohorts, c.key)
	} else if timed { // the others waited for its preemption too
		q.wakeCohort(c)
	}
}

// isolate moves a parked unit into a cohort of its own, because a rejection of the others no longer holds for it.
func (q *queue) isolate(key unitKey) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	switch {
	case e == nil:
	case e.state == deciding: // its cohort may have been chosen already
		e.again = true
	case e.cohort == nil || e.cohort.key.only != nil:
	case e.cohort.leader != nil || e.timer != nil: // it is due for an attempt
		q.reconsider(e)
	default:
		own := &cohort{key: cohortKey{only: e, lane: e.lane}, rejectedBy: e.cohort.rejectedBy}
		q.detach(e)
		q.cohorts[own.key], e.cohort = own, own
		heap.Push(&own.members, e)
	}
}

// reconsider retries a unit on its own, since its earlier result no longer holds.
func (q *queue) reconsider(e *entry) {
	switch {
	case e.state == deciding:
		e.again = true
	case e.state == ready && !e.woken: // it keeps its place in this pass
		q.release(e, &e.lane.ready)
	default:
		q.release(e, &q.woken)
	}
}

// rouse tries a unit again, whatever it waits for, and lets it preempt at once.
func (q *queue) rouse(key unitKey) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e, ok := q.entries[key]; ok {
		e.preemptAfter = time.Time{}
		q.reconsider(e)
	}
}

// releaseAll retries all parked units. Trying them together lets equivalent units share a decision.
func (q *queue) releaseAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.flush != nil {
		q.flush.Stop()
		q.flush = nil
	}
	for _, e := range q.entries {
		if e.cohort != nil {
			q.release(e, &e.lane.ready)
		}
	}
}

// cohortOf returns the cohort for a unit that the named plugins have rejected.
func (s *Scheduler) cohortOf(e *entry, c *Cycle, rejectedBy []string) cohortKey {
	shape, ok := s.appendShape(nil, e, c.Unit, rejectedBy)
	if !ok || c.within != nil {
		return cohortKey{only: e}
	}
	return cohortKey{profile: s.profile(c.Unit), shape: string(shape)}
}

// cohortOfGang returns the cohort for all members of a gang that does not fit, and of which none is placed. The key is zero if
// the gang cannot be compared with others.
func (s *Scheduler) cohortOfGang(members []*gangUnit, rules Gang, need int, rejectedBy []string) cohortKey {
	p := s.profile(members[0].u)
	shape := binary.AppendVarint(appendString(nil, members[0].u.gang.plugin), int64(need))
	for _, m := range members {
		var ok bool
		if shape, ok = s.appendShape(shape, m.e, m.u, rejectedBy); !ok || s.profile(m.u) != p {
			return cohortKey{}
		}
		shape = binary.AppendVarint(shape, int64(m.u.Priority()))
	}
	sum := sha256.Sum256(shape)
	return cohortKey{profile: p, shape: string(sum[:]), gangs: true, min: rules.Min, topology: rules.Topology}
}

// appendShape appends what the rejection of a unit depends on, apart from its priority. It returns false if that is unknown.
// A plugin without a grouping matters only if it rejected the unit: otherwise the others have ruled out every target.
func (s *Scheduler) appendShape(shape []byte, e *entry, u *Unit, rejectedBy []string) ([]byte, bool) {
	if s.cache.claimOf(u.key) != "" || s.queue.reservedQuota(u).serves(u) || u.waitsToSucceed() {
		return nil, false
	}
	shape = binary.AppendUvarint(shape, u.key.kindIndex())
	for _, p := range s.profile(u).all {
		switch p.(type) {
		case Holder, PreFilter, Filter, FilterAll, PostFilter, Preemptor, ReviewVictims:
		default:
			continue
		}
		var g Grouping
		grouper, ok := p.(Grouper)
		if ok && s.calls.call(p.Name(), "Group", func() *Verdict { g, ok = grouper.Group(u); return nil }) != nil {
			return nil, false
		}
		rejected := slices.Contains(rejectedBy, p.Name())
		switch {
		case !ok && rejected:
			return nil, false
		case !ok:
			shape = append(shape, 0)
		case g.ScoreOnly:
			shape = append(shape, 1)
		default:
			shape = appendString(append(shape, 2), g.Unit)
		}
		// The flag stays set, or a backlog would move between two cohorts, unit by unit, whenever the reason changes.
		e.byPeers = e.byPeers || (rejected && (g.ScoreOnly || g.Siblings || g.Peers != nil))
	}
	if len(s.profile(u).holders) > 0 {
		shape = appendString(shape, u.key.Namespace)
	}
	var policy string
	if p := u.Pod.Spec.PreemptionPolicy; p != nil {
		policy = string(*p)
	}
	var peers uint64
	if e.byPeers {
		peers = u.alike
	}
	return binary.AppendUvarint(appendString(shape, policy), peers), true
}
