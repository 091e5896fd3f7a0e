package scheduler

import (
	"cmp"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/scheduler/internal/harm"
)

// preemptingHolder is a Holder that lets the units that it holds preempt; see [Holder].
type preemptingHolder interface{ AllowsPreemption() }

func allowsPreemption(p named[Holder]) bool {
	_, allows := p.stage.(preemptingHolder)
	return allows
}

// validateQuotaPreemption rejects a profile whose plugins have rules for victims that a quotaSearch would bypass.
func (s *stages) validateQuotaPreemption() error {
	if !slices.ContainsFunc(s.holders, allowsPreemption) {
		return nil
	}
	if len(s.preemptors) == 1 && len(s.reviewers) == 0 {
		only := s.preemptors[0].stage
		if counter, ok := only.(BudgetCounter); ok && counter.CountViolations(only) != nil {
			return nil
		}
	}
	return errors.New("a quota with preemption needs plugins.Preemption as the only Preemptor, and no extender or ReviewVictims plugin")
}

// quotaSearch finds the victims for held units, which must get both quota and a target. A victim of their own namespace frees quota
// wherever it runs, and any victim can free a target. Unlike other preemptions, it never exceeds a disruption budget.
type quotaSearch struct {
	s     *Scheduler
	units []*Unit
	used  []Resources // for each unit, the argument of Holder.Hold if no other unit leaves
	index *victimIndex

	snapshot *Snapshot // of the same moment as used; survey removes the units that are leaving anyway

	// The results of survey.
	leaving  map[string]Resources // the requests of those units, by namespace
	running  map[unitKey]bool     // the units of the same namespace whose eviction frees quota
	own      []*victim            // the possible victims that have such a unit
	promised []*Unit              // those of the leaving units that are not reported as stopping yet

	// Why there is no plan: the objections to each target once all possible victims have left it.
	rejected map[string]*Verdict
}

// newQuotaSearch returns nil unless the units together are held, and only by plugins that allow preemption.
func (s *Scheduler) newQuotaSearch(units []*Unit) *quotaSearch {
	if !slices.ContainsFunc(s.profile(units[0]).holders, allowsPreemption) {
		return nil
	}
	together := make(map[unitKey]bool, len(units))
	for _, u := range units {
		if policy := u.Pod.Spec.PreemptionPolicy; policy != nil && *policy == corev1.PreemptNever {
			return nil
		}
		together[u.key] = true
	}

	q := &quotaSearch{s: s, units: units, index: s.newVictimIndex(), rejected: map[string]*Verdict{}}
	earlier := map[string]Resources{}
	s.changes.Lock() // a unit that left between these reads would count as used quota, but not as leaving
	q.snapshot = s.cache.take()
	for _, u := range units {
		q.used = append(q.used, s.usageFor(u, together).plus(earlier[u.key.Namespace]))
		earlier[u.key.Namespace] = earlier[u.key.Namespace].plus(u.Requests)
	}
	s.changes.Unlock()

	if q.admits(nil) {
		return nil
	}
	return q
}

// admits reports whether no Holder would hold the units once the victims and the leaving units are gone.
func (q *quotaSearch) admits(victims []*victim) bool {
	freed := map[string]Resources{}
	for _, u := range unitsOfVictims(victims) {
		if q.running[u.key] {
			freed[u.key.Namespace] = freed[u.key.Namespace].plus(u.Requests)
		}
	}

	for i, u := range q.units {
		left := q.used[i].minus(q.leaving[u.key.Namespace]).minus(freed[u.key.Namespace])
		for _, p := range q.s.profile(u).holders {
			used := q.used[i]
			if allowsPreemption(p) {
				used = left
			}
			if q.s.calls.call(p.name, "Hold", func() *Verdict { return p.stage.Hold(u, used) }) != nil {
				return false
			}
		}
	}
	return true
}

// plan returns the least harmful plan that it finds in any of the domains, or nil. It changes nothing. A plan has no victims if enough
// units are leaving already, so that neither a later attempt nor a restarted scheduler evicts more.
func (q *quotaSearch) plan(domains []*domain) (best *preemptionPlan) {
	if q.survey(); !q.admits(q.own) {
		return nil
	}
	for i, in := range nominatedFirst(domains, []string{q.s.cache.claimOf(q.units[0].key)}, q.snapshot) {
		if best != nil && (len(best.victims) == 0 || i*len(q.units)*len(q.snapshot.Targets) > maxComparisonWork) {
			break
		}
		if plan := q.planIn(in); plan != nil && (best == nil || plan.harm.Compare(&best.harm) < 0) {
			best = plan
		}
	}
	return best
}

// survey sorts the placed units of the same namespace into those that leave, those that can be evicted, and the rest.
func (q *quotaSearch) survey() {
	// Other cycles share the cache's snapshot, so the search changes a copy.
	snapshot := *q.snapshot
	snapshot.Targets = slices.Clone(snapshot.Targets)
	q.snapshot, q.leaving, q.running = &snapshot, map[string]Resources{}, map[unitKey]bool{}
	namespaces, keys := map[string]bool{}, map[unitKey]bool{}
	for _, u := range q.units {
		namespaces[u.key.Namespace], keys[u.key] = true, true
	}

	seen, promised := map[*victim]bool{}, q.s.victimsOfOthers(q.units[0], keys)
	for i, t := range snapshot.Targets {
		// Evicting a unit there would free no quota.
		if isUnreachable(t) {
			continue
		}
		gone := map[*Unit]bool{}
		for _, u := range t.Units {
			switch same, leaves := namespaces[u.key.Namespace], u.stopping() || promised.has(u); {
			case leaves && (same || q.mayEvict(u)):
				// Counting it as gone keeps the search from evicting another unit for what this one is about to free.
				gone[u], q.leaving[u.key.Namespace] = true, q.leaving[u.key.Namespace].plus(u.Requests)
				if !u.stopping() {
					q.promised = append(q.promised, u)
				}
			case same && q.mayEvict(u):
				q.running[u.key] = true
				// Units that are evicted together are one victim.
				if one := q.index.victimOf(u); !seen[one] {
					seen[one], q.own = true, append(q.own, one)
				}
			}
		}
		if len(gone) > 0 {
			snapshot.Targets[i] = t.Keep(func(u *Unit) bool { return !gone[u] })
		}
	}

	// The search places the units itself, so their nominations would count twice.
	nominated := make(map[string][]*Unit, len(snapshot.Nominated))
	for name, units := range snapshot.Nominated {
		nominated[name] = slices.DeleteFunc(slices.Clone(units), func(u *Unit) bool { return keys[u.key] })
	}
	snapshot.Nominated = nominated
}

// isUnreachable reports whether a target is a node that cannot confirm that a pod has stopped. The pod keeps its quota until then, even if
// it is evicted. The units of a lost agent need no confirmation.
func isUnreachable(t *Target) bool {
	return slices.ContainsFunc(t.Node.Spec.Taints, func(taint corev1.Taint) bool { return taint.Key == corev1.TaintNodeUnreachable })
}

func (q *quotaSearch) mayEvict(u *Unit) bool {
	return !slices.ContainsFunc(q.units, func(preemptor *Unit) bool { return !q.index.mayEvict(preemptor, u) })
}

// planIn is plan for one domain.
func (q *quotaSearch) planIn(in *domain) *preemptionPlan {
	v := &victimSearch{s: q.s, units: q.units, index: q.index, admits: q.admits, snapshot: q.snapshot}
	v.countViolations()
	all := slices.Concat(q.own, q.openTargets(v, in))
	if len(v.inside) == 0 || v.violations == nil {
		return nil
	}
	if count := v.violations; len(q.promised) > 0 { // the budgets do not show these yet
		before := count(q.promised)
		v.violations = func(units []*Unit) int { return count(slices.Concat(q.promised, units)) - before }
	}
	for _, u := range q.units {
		room := q.s.cache.claimOf(u.key)
		if i, ok := q.snapshot.index[room]; !ok || !slices.Contains(v.inside, i) {
			room = q.snapshot.Targets[v.inside[0]].Name
		}
		v.rooms = append(v.rooms, room)
	}

	// Less important victims of other namespaces come first among all, where they can hide that one of the own namespace is enough.
	v.locate(all)
	lists := [][]*victim{all[:len(q.own):len(q.own)]}
	if len(all) > len(q.own) {
		lists = append(lists, all)
	}
	for _, candidates := range lists {
		v.pickMinimal(candidates)
		if v.work = 0; len(candidates) <= maxCandidates {
			v.search(slices.Clone(candidates))
			v.locate(all)
		}
	}
	if v.best == nil || v.best.harm.Violations > 0 {
		return nil
	}
	v.spareUnneeded()
	return q.confirm(v.best, in)
}

// openTargets lets a search use the targets of a domain that one of the units would fit without all possible victims. It returns the
// victims of other namespaces there.
func (q *quotaSearch) openTargets(v *victimSearch, in *domain) (others []*victim) {
	// One cycle serves consecutive units with the same needs, such as the members of a gang.
	var cycles []*Cycle
	var vetoes []map[string]*Verdict
	for i, u := range q.units {
		if i > 0 && sameNeeds(u, q.units[i-1]) {
			continue
		}
		p, c := q.s.profile(u), NewCycle(u, q.snapshot)
		c.begin, c.filters, c.calls, c.within = p.preFilters, p.filters, q.s.calls, in
		if verdict := c.PreFilter(); verdict != nil {
			// All units must be placed, so one that can go nowhere rules out the domain.
			for _, t := range q.snapshot.Targets {
				q.rejected[t.Name] = verdict
			}
			return nil
		}
		cycles, vetoes = append(cycles, c), append(vetoes, p.vetoes(c))
	}

	// q.own is among the candidates in any case, so its victims must not be returned again.
	seen := map[*victim]bool{}
	for _, one := range q.own {
		seen[one] = true
	}
	for i, t := range q.snapshot.Targets {
		// Test the best case, in which every possible victim has left. A target that rejects all units even then is not worth searching.
		evictable := func(u *Unit) bool { return !isUnreachable(t) && q.mayEvict(u) }
		emptied, open := t.Keep(func(u *Unit) bool { return !evictable(u) }), false
		for j, c := range cycles {
			if verdict := cmp.Or(vetoes[j][t.Name], c.Fits(emptied)); verdict != nil {
				q.rejected[t.Name] = verdict
			} else {
				open = true
			}
		}
		if !open {
			continue
		}

		// A victim of another namespace frees no quota, so it helps only on a target that a unit can use.
		v.inside = append(v.inside, i)
		for _, u := range t.Units {
			if !q.running[u.key] && evictable(u) {
				if one := q.index.victimOf(u); !seen[one] {
					seen[one], others = true, append(others, one)
				}
			}
		}
	}
	return others
}

// confirm decides the units as if the victims had left, since the search has asked neither the scores nor the FilterAll plugins. The
// members of a gang keep their targets if they can, because another choice for one could leave none for the next.
func (q *quotaSearch) confirm(plan *preemptionPlan, in *domain) *preemptionPlan {
	gone := map[unitKey]bool{}
	for _, u := range unitsOfVictims(plan.victims) {
		gone[u.key] = true
	}
	targets := slices.Clone(q.snapshot.Targets)
	for i, t := range targets {
		targets[i] = t.Keep(func(u *Unit) bool { return !gone[u.key] })
	}

	for i, u := range q.units {
		c := NewCycle(u, &Snapshot{Targets: targets, Nominated: q.snapshot.Nominated, index: q.snapshot.index})
		c.calls, c.within, c.Nominated = q.s.calls, in, plan.rooms[i]
		if len(q.units) == 1 {
			c.Nominated = q.s.cache.claimOf(u.key)
		}
		d := q.s.profile(u).decide(c)
		if d.Target == nil {
			q.rejected = d.Rejected
			return nil
		}
		plan.rooms[i], targets[q.snapshot.index[d.Target.Name]] = d.Target.Name, d.Target.With(u)
	}
	plan.improved = false // the units do not fit yet, even if there are no victims
	return plan
}

// rejecters returns the plugins whose events could let the units fit, or make a plan possible.
func (q *quotaSearch) rejecters() []string {
	p := q.s.profile(q.units[0])
	names := (&Nomination{Rejected: q.rejected, rejecters: q.index.unread}).addRejecters(nil)
	for _, holder := range p.holders {
		names = append(names, holder.name)
	}
	if _, tells := p.preemptors[0].stage.(Requeuer); tells { // any other would be asked after each change
		names = append(names, p.preemptors[0].name)
	}
	return names
}

// nominateHeld returns the nomination of a single unit that is held. It is empty unless the unit may preempt, and that helps.
func (s *Scheduler) nominateHeld(u *Unit, in *domain) *Nomination {
	q := s.newQuotaSearch([]*Unit{u})
	if q == nil {
		return &Nomination{}
	}
	plan := q.plan([]*domain{in})
	n := &Nomination{rejecters: q.rejecters()}
	if plan == nil {
		return n
	}
	if n.Target = plan.rooms[0]; len(plan.victims) > 0 {
		slices.SortStableFunc(plan.victims, func(a, b *victim) int { return harm.Importance(&a.harm, &b.harm) })
		n.Options = map[string]Victims{n.Target: {Units: unitsOfVictims(plan.victims)}}
	}
	return n
}

// preemptForHeldGang nominates the members that a gang needs if they are held together. It returns nil unless they may preempt, and that
// helps.
func (s *Scheduler) preemptForHeldGang(members []*gangUnit, need int, domains []*domain) *preemptionPlan {
	units := make([]*Unit, need)
	for i := range units {
		units[i] = members[i].u
	}
	q := s.newQuotaSearch(units)
	if q == nil {
		return nil
	}
	plan := q.plan(domains)
	members[0].rejectedBy = append(members[0].rejectedBy, q.rejecters()...)
	if plan == nil {
		return nil
	}

	plan.rooms = append(plan.rooms, make([]string, len(members)-need)...)
	s.changes.Lock() // a report of a member renews the claim that it has just read
	for i, m := range members {
		m.room = plan.rooms[i]
		s.claim(m.u, m.room)
	}
	s.changes.Unlock()
	s.taken++
	s.queue.preempted(members[0].e)
	return plan
}
