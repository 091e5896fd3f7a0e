package scheduler

import (
	"maps"
	"sync"
)

// promises holds the victims that were last chosen for each held unit. The next unit of the namespace is decided before their evictions are
// reported, and counts that unit's nomination as used quota. Without knowing its victims, it would free that quota a second time.
//
// An entry counts only while its unit has a nomination. A victim is identified by its pointer, so only until its next report.
type promises struct {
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

// victimsOfOthers returns the victims for the units whose nominations u has to respect, other than those decided together with it.
func (s *Scheduler) victimsOfOthers(u *Unit, together map[unitKey]bool) map[*Unit]bool {
	p := &s.promises
	p.mu.Lock()
	defer p.mu.Unlock()
	all := map[*Unit]bool{}
	for key, entry := range p.entries {
		if !together[key] && u.yieldsTo(entry.to) && s.cache.claimOf(key) != "" {
			for _, victim := range entry.victims {
				all[victim] = true
			}
		}
	}
	return all
}
