package scheduler

import (
	"maps"
	"sync"
	"time"
)

// reservations are the units whose nomination is owed to Config.ReserveAfter. An entry counts only while its unit has a nomination.
type reservations struct {
	mu    sync.Mutex
	units map[unitKey]*Unit
}

// reserveCapacity nominates the target that a unit which has waited long is likely to fit first. It returns nil if the unit may not
// reserve, or would fit no target even if the units there left.
func (s *Scheduler) reserveCapacity(c *Cycle, d *Decision) *Nomination {
	u := c.Unit
	if s.cfg.ReserveAfter == 0 || time.Since(u.Object.GetCreationTimestamp().Time) < s.cfg.ReserveAfter || !s.mayReserve(u) {
		return nil
	}
	var best *Target
	for _, t := range c.Snapshot.Targets {
		if v := d.Rejected[t.Name]; v == nil || v.Code != Unschedulable {
			continue
		}
		// The unit stays with its target, or it would give up what has been freed there.
		better := best == nil || t.Name == c.Nominated || best.Name != c.Nominated && len(t.Units) < len(best.Units)
		if better && c.Fits(t.Keep(u.inGangWith)) == nil {
			best = t
		}
	}
	if best == nil {
		return nil
	}
	s.reservations.mu.Lock()
	defer s.reservations.mu.Unlock()
	s.reservations.units[u.key] = u
	return &Nomination{Target: best.Name, reserved: true}
}

// mayReserve allows one unit or gang to reserve at a time, and beside it only more important ones. If every unit of an old backlog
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
