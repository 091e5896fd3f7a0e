package scheduler

import (
	"maps"
	"sync"
)

// promises holds the victims that were last chosen for each unit, held or not. The next unit is decided before their evictions are
// reported, and counts both them and that unit's nomination as used quota. Without knowing them, it would free that quota a second time.
//
// An entry counts only while its unit has a nomination.
type promises struct {
	needed bool // a Holder allows preemption

	mu      sync.Mutex
	entries map[unitKey]promise
}

type promise struct {
	to      *Unit
	victims []*Unit
}

// promise records the victims for a unit, which may be none.
func (s *Scheduler) promise(u *Unit, victims []*Unit) {
	p := &s.promises
	if !p.needed {
		return
	}
	victims = s.wholeGangs(victims)

	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.entries, func(key unitKey, _ promise) bool { return key == u.key || s.cache.claimOf(key) == "" })
	if len(victims) == 0 {
		return
	}
	if p.entries == nil {
		p.entries = map[unitKey]promise{}
	}
	p.entries[u.key] = promise{to: u, victims: victims}
}

type victimSet map[unitKey]*Unit

// has reports whether a placed unit is one of the victims. A victim that can be placed again counts only until its next report. A bound pod
// cannot, and is reported with the condition DisruptionTarget before it is deleted.
func (set victimSet) has(u *Unit) bool {
	victim := set[u.key]
	if victim != nil && u.key.kind.isPods() && victim.target() != "" {
		return victim.Object.GetUID() == u.Object.GetUID()
	}
	return victim == u
}

// victimsOfOthers returns the victims for the units whose nominations u has to respect, other than those decided together with it.
func (s *Scheduler) victimsOfOthers(u *Unit, together map[unitKey]bool) victimSet {
	p := &s.promises
	p.mu.Lock()
	defer p.mu.Unlock()
	all := victimSet{}
	for key, entry := range p.entries {
		if !together[key] && u.yieldsTo(entry.to) && s.cache.claimOf(key) != "" {
			for _, victim := range entry.victims {
				all[victim.key] = victim
			}
		}
	}
	return all
}
