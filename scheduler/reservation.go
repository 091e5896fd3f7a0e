package scheduler

import (
	"cmp"
	"maps"
	"sync"
	"time"
)

// reservations holds the units that were nominated because of Config.ReserveAfter. An entry counts only while its unit has a nomination.
type reservations struct {
	mu    sync.Mutex
	units map[unitKey]*Unit
}

// reserveCapacity nominates the target that a unit which has waited long is likely to fit first. It returns nil if the unit may not
// reserve, or would fit no target even if the units there left.
func (s *Scheduler) reserveCapacity(e *entry, c *Cycle, d *decision) *Nomination {
	u := c.Unit
	if d.whole != nil || !s.oldEnough(u) || !s.mayReserve(u) {
		return nil
	}
	if e.reserved == nil {
		e.reserved = &reservedTarget{patience: s.cfg.ReserveAfter, givenUp: make(map[string]int)}
	}
	best := e.reserved.choose(c, d, s.profile(u).vetoes(c), time.Now())
	if best == nil {
		return nil
	}
	s.reservations.mu.Lock()
	defer s.reservations.mu.Unlock()
	s.reservations.units[u.key] = u
	return &Nomination{Target: best.Name, reserved: true}
}

// vetoes returns the objections of the FilterAll plugins to the targets that the unit would fit if the units there left. Cycle.Fits does
// not call those plugins. PreFilter must have passed.
func (s *profile) vetoes(c *Cycle) map[string]*Verdict {
	if len(s.filterAlls) == 0 {
		return nil
	}
	var emptied []*Target
	for _, t := range c.Snapshot.Targets {
		if t = t.Keep(c.Unit.inGangWith); c.Fits(t) == nil {
			emptied = append(emptied, t)
		}
	}
	rejected := make(map[string]*Verdict)
	s.filterAll(c, emptied, rejected) // a plugin that fails has not objected
	return rejected
}

func (s *Scheduler) oldEnough(u *Unit) bool {
	return s.cfg.ReserveAfter > 0 && time.Since(u.Object.GetCreationTimestamp().Time) >= s.cfg.ReserveAfter
}

// reservedTarget tracks how a unit's reserved target drains. Moving gives up the capacity that has been freed there, so the unit moves only
// when that target has stalled and another has not.
type reservedTarget struct {
	name     string
	fewest   int            // the lowest number of other units seen there; more important ones that come and go are no progress
	since    time.Time      // when that was first seen
	patience time.Duration  // doubles with each move, or the unit would never outwait units that run for longer
	givenUp  map[string]int // how often, by target, so that it does not alternate between two that never drain
}

// choose returns the target to reserve, or nil if none is suitable.
func (r *reservedTarget) choose(c *Cycle, d *decision, vetoes map[string]*Verdict, now time.Time) *Target {
	suitable := func(t *Target) bool {
		v := d.Rejected[t.Name]
		return v != nil && v.Code == Unschedulable && vetoes[t.Name] == nil && c.Fits(t.Keep(c.Unit.inGangWith)) == nil
	}
	current, ok := c.Snapshot.Target(cmp.Or(c.Nominated, r.name))
	if !ok || !suitable(current) {
		return r.follow(c.Unit, r.best(c, suitable), now)
	}
	r.follow(c.Unit, current, now)
	if now.Sub(r.since) < r.patience {
		return current
	}
	other := r.best(c, func(t *Target) bool { return t != current && t.freed.After(r.since) && suitable(t) })
	if other == nil {
		return current
	}
	r.givenUp[current.Name]++
	r.patience *= 2
	return r.follow(c.Unit, other, now)
}

func (r *reservedTarget) best(c *Cycle, suitable func(*Target) bool) (best *Target) {
	for _, t := range c.Snapshot.Targets {
		better := best == nil || cmp.Or(r.givenUp[t.Name]-r.givenUp[best.Name], len(t.Units)-len(best.Units)) < 0
		if better && suitable(t) {
			best = t
		}
	}
	return best
}

// follow records the state of t, which may be nil, and returns t.
func (r *reservedTarget) follow(u *Unit, t *Target, now time.Time) *Target {
	if t == nil {
		return nil
	}
	if others := len(t.Units) - len(t.Keep(u.inGangWith).Units); t.Name != r.name || others < r.fewest {
		r.name, r.fewest, r.since = t.Name, others, now
	}
	return t
}

// mayReserve allows one unit or gang to reserve at a time, and in addition only more important ones. If every unit of an old backlog
// reserved a target, they would block each other, and each would be tried after every change.
func (s *Scheduler) mayReserve(u *Unit) bool {
	s.reservations.mu.Lock()
	maps.DeleteFunc(s.reservations.units, func(key unitKey, _ *Unit) bool { return s.cache.claimOf(key) == "" })
	holders := maps.Clone(s.reservations.units)
	s.reservations.mu.Unlock()
	may := true
	for _, holder := range holders {
		if holder.key == u.key || u.inGangWith(holder) {
			return true
		}
		may = may && holder.Priority() < u.Priority()
	}
	return may
}

// hasReservation reports whether the nomination of the cycle's unit is a reservation.
func (s *Scheduler) hasReservation(c *Cycle) bool {
	s.reservations.mu.Lock()
	defer s.reservations.mu.Unlock()
	return c.Nominated != "" && s.reservations.units[c.Unit.key] != nil
}

func (u *Unit) inGangWith(other *Unit) bool { return u.gang != (gang{}) && u.gang == other.gang }

// yieldsTo reports whether u must not use the capacity that is reserved for other.
func (u *Unit) yieldsTo(other *Unit) bool {
	return other.key != u.key && other.Priority() >= u.Priority()
}
