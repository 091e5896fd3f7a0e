package agent

import (
	"cmp"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// markDeparting adds the binding to its supervisor's departing ones. It must precede the change that other workers look for.
func (b *binding) markDeparting() { b.departures.Store(b.id, true) }

// departing yields the workers that have ever been superseded, held, finished or missing from the informer. A start can have to wait only
// for those, and only they need the supervisor while their unit is unchanged. So neither has to look at every unit of the agent.
func (s *supervisor) departing(yield func(*worker) bool) {
	workers := *s.workers.Load()
	for binding := range s.departures.Range {
		if w := workers[binding.(string)]; w != nil && !yield(w) {
			return
		}
	}
}

// changedUnits returns the units that differ between two lists of the informer, and the departing workers with their units.
// Each list is of one moment, so a worker that starts sees all that were superseded before its unit was bound.
func (s *supervisor) changedUnits(before, now []kind.Instance) (map[string]kind.Instance, map[string]*worker) {
	gone, came := difference(before, now)
	bound := s.byBinding(came)
	for _, unit := range gone {
		if binding := s.bindingOf(unit); bound[binding] == nil {
			s.departures.Store(binding, true)
		}
	}

	workers, checked := *s.workers.Load(), map[string]*worker{}
	for key := range s.departures.Range {
		binding := key.(string)
		w := workers[binding]
		if w == nil {
			s.departures.Delete(key)
			continue
		}
		checked[binding] = w
		unit, ok := s.units.Get(w.key.Namespace, w.key.Name)
		if !ok || bound[binding] != nil {
			continue
		}
		if current := s.bindingOf(unit); current == binding || s.status(unit).Ended() { // any other binding must come from a list
			bound[current] = unit
		}
	}
	return bound, checked
}

// difference returns the versions of objects that only one of two lists has. Both are ordered by namespace and name.
func difference(before, now []kind.Instance) (gone, came []kind.Instance) {
	for len(before) > 0 && len(now) > 0 {
		switch a, b := before[0], now[0]; {
		case a == b:
			before, now = before[1:], now[1:]
		case cmp.Or(strings.Compare(a.GetNamespace(), b.GetNamespace()), strings.Compare(a.GetName(), b.GetName())) <= 0:
			gone, before = append(gone, a), before[1:]
		default:
			came, now = append(came, b), now[1:]
		}
	}
	return append(gone, before...), append(came, now...)
}
