package scheduler

import (
	"reflect"
	"slices"
)

// reservedQuota is the part of a namespace's limits that is kept for one unit or gang, which a Holder has held after
// Config.ReserveAfter. It is immutable, and ends when one of its units is assumed or leaves the queue.
//
// A namespace has at most one, and a unit that comes earlier in the queue takes it over. Two would block each other.
type reservedQuota struct {
	first *entry
	units []*Unit
}

// serves reports whether u may use the reserved quota.
func (r *reservedQuota) serves(u *Unit) bool {
	return r != nil && (r.units[0].key == u.key || u.inGangWith(r.units[0]))
}

// reserveQuota begins, renews or ends the reservation of a unit or gang that could not be placed. It lasts while the units lack
// only capacity, or they would lose the quota again.
func (s *Scheduler) reserveQuota(members []*gangUnit, domains []*domain) {
	e, u := members[0].e, members[0].u
	if !s.oldEnough(u) {
		return
	}
	held := slices.ContainsFunc(members, func(m *gangUnit) bool { return m.d.held != nil })
	before := s.queue.reservedQuota(u)
	ineligible := !before.serves(u) && (!held || (before != nil && !s.queue.precedes(e, before.first)))
	if ineligible {
		return
	}
	r := &reservedQuota{first: e}
	for _, m := range members {
		r.units = append(r.units, m.u)
	}
	if !s.withinLimits(r.units) || !slices.ContainsFunc(domains, func(in *domain) bool { return s.fitEmptyTargets(r.units, in) }) {
		s.queue.releaseQuota(u) // it would block its namespace in vain
		return
	}
	if s.queue.reserveQuota(r) {
		s.taken++
	}
}

// withinLimits reports whether no Holder would hold the units if all others of their namespace ended.
func (s *Scheduler) withinLimits(units []*Unit) bool {
	var used Resources
	for _, peer := range s.cache.unitsOf(units[0].gang) {
		used = used.plus(peer.Requests)
	}
	for _, u := range units {
		if _, held := s.holdAt(u, used); held {
			return false
		}
		used = used.plus(u.Requests)
	}
	return true
}

// fitEmptyTargets reports whether the units would fit, each on the first target that takes it, if all others left.
func (s *Scheduler) fitEmptyTargets(units []*Unit, in *domain) bool {
	snapshot := *s.cache.take()
	snapshot.Nominated = nil
	filled := make(map[string]*Target)
	for _, u := range units {
		c, p := NewCycle(u, &snapshot), s.profile(u)
		c.begin, c.filters, c.calls, c.within = p.preFilters, p.filters, s.calls, in
		if c.PreFilter() != nil {
			return false
		}
		vetoes := p.vetoes(c)
		takes := func(t *Target) bool {
			if with := filled[t.Name]; with != nil {
				t = with
			}
			if t = t.Keep(u.inGangWith); vetoes[t.Name] != nil || c.Fits(t) != nil {
				return false
			}
			filled[t.Name] = t.With(u)
			return true
		}
		if !slices.ContainsFunc(snapshot.Targets, takes) {
			return false
		}
	}
	return true
}

// quotaReservers returns the units whose reserved quota u may not use. Nominations are left out on both sides: they count as used
// already, and others may have been evicted for them.
func (s *Scheduler) quotaReservers(u *Unit) []*Unit {
	r := s.queue.reservedQuota(u)
	if r == nil || r.serves(u) || s.cache.claimOf(u.key) != "" {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.units), func(other *Unit) bool {
		return other.key.Namespace != u.key.Namespace || other.Priority() < u.Priority() || s.cache.claimOf(other.key) != ""
	})
}

// reservedQuota returns the reservation in u's namespace, or nil.
func (q *queue) reservedQuota(u *Unit) *reservedQuota {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.quotas[u.key.Namespace]
}

func (q *queue) precedes(e, other *entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return e.before(other)
}

// reserveQuota makes r the reservation of its namespace, and reports whether that changes the reserved amounts.
func (q *queue) reserveQuota(r *reservedQuota) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := r.units[0]
	if q.entries[u.key] != r.first || slices.ContainsFunc(r.units, func(m *Unit) bool { return q.entries[m.key] == nil }) {
		return false
	}
	before := q.quotas[u.key.Namespace]
	same := func(a, b *Unit) bool {
		return a.key == b.key && a.Priority() == b.Priority() && reflect.DeepEqual(a.Requests, b.Requests)
	}
	// Members of a gang that are decided one by one must not take it from each other, since each change wakes them again.
	if before != nil && (slices.EqualFunc(before.units, r.units, same) || before.first.before(r.first)) {
		return false
	}
	q.quotas[u.key.Namespace] = r
	if before != nil {
		q.happenedLocked(Event{Kind: quotaReleased, Unit: u})
	}
	return true
}

// releaseQuota ends the reservation that u is part of, if any.
func (q *queue) releaseQuota(u *Unit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.releaseQuotaLocked(u)
}

func (q *queue) releaseQuotaLocked(u *Unit) {
	if r := q.quotas[u.key.Namespace]; r != nil && slices.ContainsFunc(r.units, func(m *Unit) bool { return m.key == u.key }) {
		delete(q.quotas, u.key.Namespace)
		q.happenedLocked(Event{Kind: quotaReleased, Unit: u})
	}
}
