package scheduler

import (
	"maps"
	"slices"
	"sort"

	"github.com/keelson-dev/keelson/scheduler/internal/harm"
)

const (
	// maxCandidates is how many possible victims a domain may have for all their combinations to be searched.
	maxCandidates = 16
	// maxSearchWork bounds how many targets a search evaluates, since no other unit is scheduled meanwhile. cycleWork is the added cost of
	// a cycle.
	maxSearchWork = 1 << 18
	cycleWork     = 10
)

// victimSearch keeps the least harmful plan for some units, and looks for better ones by branch and bound. A Preemptor decides one unit
// and one target at a time, so it misses that a larger victim could make room for several, or that a budget is better spent elsewhere.
type victimSearch struct {
	s          *Scheduler
	units      []*Unit
	index      *victimIndex
	violations func([]*Unit) int    // nil if the plugins do not allow a search
	admits     func([]*victim) bool // whether victims free enough quota; nil unless the units are held
	best       *preemptionPlan
	work       int

	// The state of one call of improve.
	snapshot *Snapshot
	inside   []int             // the indexes of the domain's targets
	hosts    map[*victim][]int // those on which each candidate has a unit
	rooms    []string          // tried first; a unit without one is left out
}

func (s *Scheduler) newVictimSearch(units []*Unit, index *victimIndex) *victimSearch {
	v := &victimSearch{s: s, units: units, index: index}
	p := s.profile(units[0])
	if len(p.preemptors) == 1 && len(p.reviewers) == 0 && len(p.filterAlls) == 0 { // others would have to agree with each combination
		v.countViolations()
	}
	return v
}

// countViolations sets violations if the profile's first Preemptor allows that.
func (v *victimSearch) countViolations() {
	p := v.s.profile(v.units[0]).preemptors[0]
	if counter, ok := p.stage.(BudgetCounter); ok {
		v.s.calls.call(p.name, "CountViolations", func() *Verdict { v.violations = counter.CountViolations(p.stage); return nil })
	}
}

// consider keeps a plan, which may be nil, if it is the best so far.
func (v *victimSearch) consider(plan *preemptionPlan) {
	if plan == nil {
		return
	}
	reported := plan.harm.Violations
	if plan.harm = v.harmOf(plan.victims); v.violations == nil {
		plan.harm.Violations = reported
	}
	if v.best == nil || plan.harm.Compare(&v.best.harm) < 0 {
		v.best = plan
	}
}

func (v *victimSearch) harmOf(victims []*victim) (h harm.Harm) {
	for _, one := range victims {
		h.Add(&one.harm)
	}
	if v.violations != nil {
		units := unitsOfVictims(victims)
		v.work += len(units)
		v.s.calls.call(v.s.profile(v.units[0]).preemptors[0].name, "CountViolations", func() *Verdict {
			h.Violations = v.violations(units)
			return nil
		})
	}
	return h
}

// improve looks for a better plan in the domain of one that has been considered: among all possible victims if they are few, and
// otherwise among its own.
func (v *victimSearch) improve(snapshot *Snapshot, in *domain, plan *preemptionPlan) {
	if v.violations == nil || len(plan.victims) == 0 || v.work >= maxSearchWork {
		return
	}
	v.snapshot, v.rooms, v.inside = snapshot, plan.rooms, nil
	for i, t := range snapshot.Targets {
		if in.objects(t) == nil {
			v.inside = append(v.inside, i)
		}
	}
	if len(plan.victims) > 1 {
		v.search(slices.Clone(plan.victims))
	}
	v.search(v.candidates())
}

// candidates returns all possible victims in the domain, or nil if there are too many.
func (v *victimSearch) candidates() (all []*victim) {
	for _, i := range v.inside {
		for _, u := range v.snapshot.Targets[i].Units {
			if slices.ContainsFunc(v.units, func(preemptor *Unit) bool { return !v.index.mayEvict(preemptor, u) }) {
				continue
			}
			if one := v.index.victimOf(u); !slices.Contains(all, one) {
				all = append(all, one)
			}
			if len(all) > maxCandidates {
				return nil
			}
		}
	}
	return all
}

func (v *victimSearch) search(candidates []*victim) {
	if len(candidates) == 0 {
		return
	}
	v.locate(candidates)
	slices.SortStableFunc(candidates, func(a, b *victim) int { return harm.Importance(&a.harm, &b.harm) })
	if v.try(candidates) {
		v.branch(nil, candidates)
	}
}

// locate sets hosts.
func (v *victimSearch) locate(candidates []*victim) {
	owners := map[unitKey]*victim{}
	for _, one := range candidates {
		for _, u := range one.units {
			owners[u.key] = one
		}
	}
	v.hosts = map[*victim][]int{}
	for _, i := range v.inside {
		for _, u := range v.snapshot.Targets[i].Units {
			if one := owners[u.key]; one != nil {
				v.hosts[one] = append(v.hosts[one], i)
			}
		}
	}
}

// branch tries to spare each undecided victim, the most important first. The units fit if all of both lists are evicted.
func (v *victimSearch) branch(evicted, undecided []*victim) {
	for i := 0; i < len(undecided) && v.work < maxSearchWork; i++ {
		if v.try(slices.Concat(evicted, undecided[i+1:])) {
			v.branch(evicted, undecided[i+1:])
		}
		evicted = append(slices.Clip(evicted), undecided[i])
		if h := v.harmOf(evicted); h.Compare(&v.best.harm) >= 0 {
			return
		}
	}
}

// pickMinimal considers a plan from the least important candidates, which exceeds no budget. It finds each victim by bisection, as the last
// of the fewest first candidates that are enough, so it suits any number of candidates.
func (v *victimSearch) pickMinimal(candidates []*victim) {
	candidates = slices.Clone(candidates)
	slices.SortStableFunc(candidates, func(a, b *victim) int { return harm.Importance(&b.harm, &a.harm) })
	var chosen []*victim
	for !v.suffices(chosen) {
		candidates = slices.DeleteFunc(candidates, func(one *victim) bool {
			return v.harmOf(append(slices.Clip(chosen), one)).Violations > 0
		})
		last := sort.Search(len(candidates), func(i int) bool { return v.suffices(slices.Concat(chosen, candidates[:i+1])) })
		if last == len(candidates) {
			return
		}
		chosen = append(chosen, candidates[last])
		candidates = slices.Delete(candidates, last, last+1)
	}
}

// spareUnneeded removes from the best plan each victim that it can do without, the most important first.
func (v *victimSearch) spareUnneeded() {
	victims := slices.Clone(v.best.victims)
	slices.SortStableFunc(victims, func(a, b *victim) int { return harm.Importance(&a.harm, &b.harm) })
	for _, spared := range victims {
		v.suffices(slices.DeleteFunc(slices.Clone(v.best.victims), func(one *victim) bool { return one == spared }))
	}
}

// suffices is try with a limit of work of its own. The best plan's targets are tried first, which saves most of that work.
func (v *victimSearch) suffices(victims []*victim) bool {
	if v.work = 0; v.best != nil {
		v.rooms = v.best.rooms
	}
	return v.try(victims)
}

// try reports whether the units fit without the victims, and considers that plan.
func (v *victimSearch) try(victims []*victim) bool {
	if v.admits != nil && !v.admits(victims) {
		v.work += cycleWork + len(victims)
		return false
	}
	gone, changed := map[unitKey]bool{}, map[int]bool{}
	for _, one := range victims {
		for _, u := range one.units {
			gone[u.key] = true
		}
		for _, i := range v.hosts[one] {
			changed[i] = true
		}
	}
	targets := slices.Clone(v.snapshot.Targets)
	for i := range changed {
		targets[i] = targets[i].Keep(func(u *Unit) bool { return !gone[u.key] })
	}
	rooms, used := make([]string, len(v.units)), map[int]bool{}
	for i, u := range v.units {
		if v.rooms[i] == "" {
			continue
		}
		at, ok := v.place(u, targets, v.rooms[i])
		if !ok {
			return false
		}
		targets[at], rooms[i], used[at] = targets[at].With(u), targets[at].Name, true
	}
	// Unless it is held, a unit waits only for victims on its own target, so it would preempt again while one elsewhere terminates.
	elsewhere := func(one *victim) bool { return !slices.ContainsFunc(v.hosts[one], func(i int) bool { return used[i] }) }
	if v.admits != nil || !slices.ContainsFunc(victims, elsewhere) {
		v.consider(&preemptionPlan{rooms: rooms, victims: victims, improved: true})
	}
	return true
}

// place returns the index of a target in the domain that a unit fits.
func (v *victimSearch) place(u *Unit, targets []*Target, preferred string) (int, bool) {
	if v.work += cycleWork + len(targets); v.work >= maxSearchWork {
		return 0, false
	}
	p := v.s.profile(u)
	c := NewCycle(u, &Snapshot{Targets: targets, Nominated: v.snapshot.Nominated, index: v.snapshot.index})
	c.begin, c.filters, c.calls = p.preFilters, p.filters, v.s.calls
	if c.PreFilter() != nil {
		return 0, false
	}
	if i, ok := v.snapshot.index[preferred]; ok && c.Fits(targets[i]) == nil {
		return i, true
	}
	for _, i := range v.inside {
		if c.Fits(targets[i]) == nil {
			return i, true
		}
	}
	return 0, false
}

// avoidViolations improves the nomination of a single unit, whose victims exceed a budget.
func (s *Scheduler) avoidViolations(c *Cycle, n *Nomination) {
	plan := &preemptionPlan{rooms: []string{n.Target}}
	for _, u := range n.Options[n.Target].Units {
		if one := c.victims.victimOf(u); !slices.Contains(plan.victims, one) {
			plan.victims = append(plan.victims, one)
		}
	}
	search := s.newVictimSearch([]*Unit{c.Unit}, c.victims)
	search.consider(plan)
	search.improve(c.Snapshot, c.within, plan)
	best := search.best
	if !best.improved || len(best.victims) == 0 {
		return
	}
	t, _ := c.Snapshot.Target(best.rooms[0])
	chosen := Victims{Violations: best.harm.Violations}
	for _, u := range unitsOfVictims(best.victims) {
		if i := slices.IndexFunc(t.Units, func(other *Unit) bool { return other.key == u.key }); i >= 0 {
			chosen.Units = append(chosen.Units, t.Units[i])
		}
	}
	n.Target, n.Options = t.Name, maps.Clone(n.Options)
	n.Options[t.Name] = chosen
}
