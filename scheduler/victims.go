package scheduler

import (
	"slices"

	"github.com/keelson-dev/keelson/scheduler/internal/harm"
)

// victim is the unit of eviction in a preemption: one unit, or all placed units of a gang that is evicted whole.
type victim struct {
	units []*Unit
	harm  harm.Harm // without violations, which depend on the other victims
}

func newVictim(units ...*Unit) *victim {
	v := &victim{units: units}
	for _, u := range units {
		h := harm.Of(u.Pod, u.Priority(), u.DeletionCost, !u.stopping() || u.key.kind.isPods())
		v.harm.Add(&h)
	}
	return v
}

func (v *victim) isGang() bool { return len(v.units) > 1 }

func unitsOfVictims(victims []*victim) (units []*Unit) {
	for _, v := range victims {
		units = append(units, v.units...)
	}
	return units
}

// victimIndex groups placed units into victims, for one attempt to preempt.
type victimIndex struct {
	s       *Scheduler
	gangs   map[gang]gangVictim
	unread  []string // the plugins that have yet to read the rules of one of these gangs
	leaving []*Unit  // see Cycle.Leaving
}

type gangVictim struct {
	known bool    // its rules have been read
	busy  bool    // it is evicted whole, and has a busy member
	whole *victim // nil if its units are evicted one by one
}

func (s *Scheduler) newVictimIndex() *victimIndex {
	return &victimIndex{s: s, gangs: map[gang]gangVictim{}}
}

// gangOf looks up the gang of a unit that has one.
func (x *victimIndex) gangOf(u *Unit) gangVictim {
	g, ok := x.gangs[u.gang]
	if ok {
		return g
	}
	rules, v := x.s.rules(u)
	g.known = v == nil || v.Reason != ""
	if !g.known && !slices.Contains(x.unread, u.gang.plugin) {
		x.unread = append(x.unread, u.gang.plugin)
	}
	if rules.EvictedWhole {
		if units := slices.DeleteFunc(x.s.cache.unitsOf(u.gang), func(u *Unit) bool { return !u.hasEvict() }); len(units) > 0 {
			g.whole, g.busy = newVictim(units...), slices.ContainsFunc(units, func(u *Unit) bool { return u.Busy })
		}
	}
	x.gangs[u.gang] = g
	return g
}

// victimOf returns the victim that a unit is part of.
func (x *victimIndex) victimOf(u *Unit) *victim {
	if u.gang != (gang{}) {
		if g := x.gangOf(u); g.whole != nil {
			return g.whole
		}
	}
	return newVictim(u)
}

// mayEvict reports whether preemptor may evict u, and with it the rest of a gang that is evicted whole.
func (x *victimIndex) mayEvict(preemptor, u *Unit) bool {
	if !u.Evictable() || preemptor.inGangWith(u) {
		return false
	}
	if x != nil && u.gang != (gang{}) {
		g := x.gangOf(u)
		protected := !g.known || g.busy || (g.whole != nil && g.whole.harm.Priority >= preemptor.Priority())
		if protected {
			return false
		}
	}
	return u.Priority() < preemptor.Priority()
}

// EvictedWith reports whether the cycle's unit may preempt the placed unit u, for a [Preemptor]. If u belongs to a gang that is evicted
// whole, it also returns all placed units of that gang, as the same read-only slice for each of them.
//
// Preemption is allowed if all these units are evictable and of lower priority, the rules of their gang have been read, and it is not
// the preemptor's own gang.
func (c *Cycle) EvictedWith(u *Unit) (whole []*Unit, allowed bool) {
	if !c.victims.mayEvict(c.Unit, u) {
		return nil, false
	}
	if c.victims != nil && u.gang != (gang{}) {
		if g := c.victims.gangOf(u); g.whole != nil {
			return g.whole.units, true
		}
	}
	return nil, true
}

// Leaving returns the victims that have been chosen for other members of the unit's gang, for a [Preemptor]. They are still on their
// targets. Choosing them again does no further harm, and they have used up their share of disruption budgets. The slice is read-only.
func (c *Cycle) Leaving() []*Unit {
	if c.victims == nil {
		return nil
	}
	return c.victims.leaving
}
