package plugins

import (
	"cmp"
	"hash/fnv"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/internal/harm"
)

// Preemption makes an unschedulable pod fit by evicting lower-priority pods. It evicts no more pods than necessary and
// chooses the node where this is least disruptive. It avoids violating PodDisruptionBudgets if other victims suffice. A gang that
// is evicted whole counts as one victim, with all its pods on any node.
type Preemption struct {
	podsOnly

	// Budgets returns the PodDisruptionBudgets to respect. If it is nil and the units are pods, those in the cluster
	// are used.
	Budgets func() []*policyv1.PodDisruptionBudget

	// UnitBudgets returns how many more evictions each scheduler.Traits.Budget allows. A key that it lacks has no limit. Like a
	// PodDisruptionBudget, it is exceeded if no other victims suffice: to forbid that, wrap the plugin and check Victims.Violations. It is
	// called concurrently, for each attempt to preempt. Nil means none.
	UnitBudgets func() map[string]int32

	cluster *controller.Informer[*policyv1.PodDisruptionBudget] // may be nil
}

// Inform implements scheduler.Informed.
func (p *Preemption) Inform(m *controller.Manager, _ func()) {
	if p.Budgets == nil {
		p.cluster = controller.InformerFor(m, kind.PodDisruptionBudget)
	}
}

// Name implements scheduler.Plugin.
func (*Preemption) Name() string { return "DefaultPreemption" }

// BorrowsRejected implements scheduler.Borrower.
func (*Preemption) BorrowsRejected() {}

// The number of preemption candidates to compare: a tenth of all nodes, but at least 100. Source: kube-scheduler's defaults for
// minCandidateNodesPercentage and minCandidateNodesAbsolute.
const (
	minCandidatesShare = 10 // a divisor
	minCandidates      = 100
)

// The reasons why preemption does not help.
var (
	noHelp    = scheduler.RejectForGood("Preemption is not helpful for scheduling")
	noVictims = scheduler.RejectForGood("No preemption victims found for incoming pod")
)

// Preempt implements scheduler.Preemptor.
func (p *Preemption) Preempt(c *scheduler.Cycle, rejected map[string]*scheduler.Verdict) *scheduler.Nomination {
	if why := ineligible(c, rejected[c.Nominated]); why != "" {
		return &scheduler.Nomination{Refused: why}
	}
	a := newAttempt(c, p.budgets())
	all := c.Snapshot.Targets
	enough := max(minCandidates, len(all)/minCandidatesShare)
	out := &scheduler.Nomination{Options: make(map[string]scheduler.Victims, min(enough, len(all))), Rejected: make(map[string]*scheduler.Verdict)}
	harmless := false // one of the options violates no budget
	var found []*room // in the order of evaluation
	for i, start := 0, offset(c.Unit, len(all)); i < len(all) && !(harmless && len(found) >= enough); i++ {
		t := all[(start+i)%len(all)]
		r := scheduler.Recall[room](c, t)
		if r.on == nil {
			r.ask(a, t, rejected[t.Name])
		}
		if r.why == nil {
			r.why = r.find(a)
		}
		if r.why != nil {
			out.Rejected[t.Name] = r.why
			continue
		}
		harmless = harmless || r.victims.Violations == 0
		out.Options[t.Name] = r.victims
		found = append(found, r)
	}
	left, v := c.Review(out.Options)
	if v != nil {
		return &scheduler.Nomination{Refused: v.Reason}
	}
	out.Options = left
	var least harm.Harm
	for _, r := range found {
		victims := left[r.on.Name]
		if len(victims.Units) == 0 {
			continue
		}
		does := r.harm
		if victims.Violations != r.victims.Violations || !slices.Equal(victims.Units, r.victims.Units) {
			if _, does = a.assess(a.victimsAmong(victims.Units)); does.Units < len(victims.Units) { // a reviewer may name any unit
				does = harmOf(victims.Units)
			}
			does.Violations = victims.Violations
		}
		if out.Target == "" || does.Compare(&least) < 0 {
			out.Target, least = r.on.Name, does
		}
	}
	return out
}

// CountViolations implements scheduler.BudgetCounter.
func (p *Preemption) CountViolations(plugin scheduler.Preemptor) func(victims []*scheduler.Unit) int {
	if plugin != scheduler.Preemptor(p) {
		return nil
	}
	b := sync.OnceValue(p.budgets) // most attempts find no victims to count
	return func(victims []*scheduler.Unit) int { return b().violations(victims, tally{}) }
}

func (p *Preemption) budgets() budgets {
	var list []*policyv1.PodDisruptionBudget
	switch {
	case p.Budgets != nil:
		list = p.Budgets()
	case p.cluster != nil:
		list = p.cluster.List()
	}

	all := readBudgets(list)
	if p.UnitBudgets != nil {
		all.addKeyed(p.UnitBudgets())
	}
	return all
}

// ineligible returns why a unit may not preempt, either at all or while its earlier victims are leaving.
func ineligible(c *scheduler.Cycle, nominated *scheduler.Verdict) string {
	if p := c.Unit.Pod.Spec.PreemptionPolicy; p != nil && *p == corev1.PreemptNever {
		return "not eligible due to preemptionPolicy=Never."
	}
	t, ok := c.Snapshot.Target(c.Nominated)
	if !ok || (nominated != nil && nominated.Code == scheduler.Unresolvable) {
		return "" // the capacity there is of no use
	}
	for _, u := range t.Units {
		if u.Priority() < c.Unit.Priority() && preempted(u) {
			return "not eligible due to a terminating pod on the nominated node."
		}
	}
	return ""
}

// stopping reports whether a unit of a custom kind is leaving its target. Such a unit is the preferred victim: a custom kind does not
// store its nomination, so a scheduler that restarts would otherwise evict a second unit.
func stopping(u *scheduler.Unit) bool {
	return !isPod(u) && (u.Pod.DeletionTimestamp != nil || u.Object.GetDeletionTimestamp() != nil)
}

// preempted reports whether a unit is terminating because it was preempted. Custom kinds have no condition that gives the reason.
func preempted(u *scheduler.Unit) bool {
	if !isPod(u) || u.Object.GetDeletionTimestamp() == nil {
		return stopping(u)
	}
	return slices.ContainsFunc(u.Pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.DisruptionTarget && c.Status == corev1.ConditionTrue && c.Reason == corev1.PodReasonPreemptionByScheduler
	})
}

// victim is the unit of eviction: one unit, or a gang that is evicted whole.
type victim struct {
	here []*scheduler.Unit // its units on the target
	all  []*scheduler.Unit
	harm harm.Harm // of all, without violations
}

// unitID identifies a unit, whose Unit changes with each update.
type unitID struct {
	kind *kind.Kind
	key  controller.Key
}

func idOf(u *scheduler.Unit) unitID { return unitID{u.Kind(), u.Key()} }

// attempt is the state of one call of Preempt.
type attempt struct {
	*scheduler.Cycle
	budgets budgets
	leaving map[unitID]bool                // Cycle.Leaving
	gangs   map[*scheduler.Unit]*harm.Harm // of gangs that are evicted whole, by their first unit
}

func newAttempt(c *scheduler.Cycle, b budgets) *attempt {
	a := &attempt{Cycle: c, budgets: b, leaving: map[unitID]bool{}, gangs: map[*scheduler.Unit]*harm.Harm{}}
	for _, u := range c.Leaving() {
		a.leaving[idOf(u)] = true
	}
	b.spend(c.Leaving())
	return a
}

// isLeaving reports whether a victim is evicted for another member of the gang anyway.
func (a *attempt) isLeaving(v *victim) bool { return len(a.leaving) > 0 && a.leaving[idOf(v.here[0])] }

// victimsAmong groups the units of a target that may be preempted, the most important first.
func (a *attempt) victimsAmong(units []*scheduler.Unit) []*victim {
	found := make([]victim, 0, len(units))
	out := make([]*victim, 0, len(units))
	for i, u := range units {
		whole, allowed := a.EvictedWith(u)
		if !allowed {
			continue
		}
		v := victim{here: units[i : i+1 : i+1], all: whole}
		if whole == nil {
			v.all, v.harm = v.here, harmOf(v.here)
		} else if j := slices.IndexFunc(out, func(v *victim) bool { return v.all[0] == whole[0] }); j >= 0 {
			out[j].here = append(out[j].here, u)
			continue
		} else {
			if a.gangs[whole[0]] == nil {
				a.gangs[whole[0]] = new(harmOf(whole))
			}
			v.harm = *a.gangs[whole[0]]
		}
		found = append(found, v)
		out = append(out, &found[len(found)-1])
	}
	slices.SortFunc(out, byImportance)
	return out
}

// assess returns the units that victims have on their target, and the harm that evicting them adds.
func (a *attempt) assess(victims []*victim) (out scheduler.Victims, h harm.Harm) {
	taken := tally{}
	out.Units = make([]*scheduler.Unit, 0, len(victims))
	for _, v := range victims {
		out.Units = append(out.Units, v.here...)
		if !a.isLeaving(v) {
			h.Add(&v.harm)
			h.Violations += a.budgets.violations(v.all, taken)
		}
	}
	out.Violations = h.Violations
	return out, h
}

// room caches the preemption results of a target for equivalent units of one priority.
type room struct {
	on   *scheduler.Target  // nil if nothing is cached
	why  *scheduler.Verdict // why preemption does not help; nil if it does
	less []*victim          // the less important victims, the most important first
	rest *scheduler.Target  // the target without them

	// The victims that must leave if they are reprieved in this order. order is empty until that is computed.
	order    []*victim
	chosen   []*victim
	budgeted bool // there were budgets when the next two were computed
	victims  scheduler.Victims
	harm     harm.Harm
}

// ask determines whether evicting all less important units helps.
func (r *room) ask(a *attempt, t *scheduler.Target, rejected *scheduler.Verdict) {
	r.on = t
	if rejected == nil || rejected.Code != scheduler.Unschedulable {
		r.why = noHelp
		return
	}
	stays := func(u *scheduler.Unit) bool { _, allowed := a.EvictedWith(u); return !allowed }
	if !slices.ContainsFunc(t.Units, func(u *scheduler.Unit) bool { return !stays(u) }) {
		r.why = noVictims
		return
	}
	r.less, r.rest = a.victimsAmong(t.Units), t.Keep(stays)
	r.why = a.Fits(r.rest)
}

// find finds the units that must leave so that the cycle's unit fits. It removes all less important units, and then reprieves them one by
// one, protected and important ones first, as long as the unit still fits.
func (r *room) find(a *attempt) *scheduler.Verdict {
	if order := a.reprieveOrder(r.less); !slices.Equal(order, r.order) {
		leave, rest := r.leave(a.Cycle, order, true)
		if a.Fits(rest) != nil {
			leave, _ = r.leave(a.Cycle, order, false)
		}
		if len(leave) == 0 { // a plugin has changed its verdict
			return noVictims
		}
		slices.SortFunc(leave, byImportance)
		r.order, r.chosen = order, leave
	} else if !r.budgeted && len(a.budgets) == 0 {
		return nil
	}
	r.victims, r.harm = a.assess(r.chosen)
	r.budgeted = len(a.budgets) > 0
	return nil
}

// reprieveOrder puts first the victims that a budget protects once those before them are evicted, and last those that leave anyway.
func (a *attempt) reprieveOrder(victims []*victim) []*victim {
	leaves := func(v *victim) bool { return !v.harm.Running || a.isLeaving(v) }
	if len(a.budgets) == 0 && !slices.ContainsFunc(victims, leaves) {
		return victims
	}
	var protected, others, last []*victim
	exceeds := a.exceedBudgets(slices.DeleteFunc(slices.Clone(victims), leaves))
	for _, v := range victims {
		switch {
		case leaves(v):
			last = append(last, v)
		case exceeds[v]:
			protected = append(protected, v)
		default:
			others = append(others, v)
		}
	}
	return slices.Concat(protected, others, last)
}

// exceedBudgets reports which victims a budget protects, and reorders them. Among pods, the most important spend the budget, as in
// kube-scheduler. Among units of custom kinds the least important do, so that those are evicted.
func (a *attempt) exceedBudgets(victims []*victim) map[*victim]bool {
	if len(victims) > 0 && !isPod(victims[0].here[0]) {
		slices.Reverse(victims)
	}
	exceeds, taken := map[*victim]bool{}, tally{}
	for _, v := range victims {
		if a.budgets.violations(v.all, taken) > 0 {
			exceeds[v] = true
		}
	}
	return exceeds
}

// leave returns the victims that cannot be reprieved, and the target with the others. If it assumes that only free resources decide a
// reprieve, most filters need not run for each victim. The result is then correct if the unit fits in the end, since removing units never
// makes it fit worse.
func (r *room) leave(c *scheduler.Cycle, victims []*victim, resourcesMatter bool) (leave []*victim, rest *scheduler.Target) {
	rest = r.rest
	for _, v := range victims {
		back := rest
		for _, u := range v.here {
			back = back.With(u)
		}
		if (resourcesMatter && (Resources{}).Filter(c, back) == nil) || c.Fits(back) == nil {
			rest = back
		} else {
			leave = append(leave, v)
		}
	}
	return leave, rest
}

func byImportance(a, b *victim) int {
	return cmp.Or(harm.Importance(&a.harm, &b.harm), strings.Compare(a.here[0].Key().Name, b.here[0].Key().Name))
}

func harmOf(units []*scheduler.Unit) (h harm.Harm) {
	for _, u := range units {
		one := harm.Of(u.Pod, u.Priority(), u.DeletionCost, !stopping(u))
		h.Add(&one)
	}
	return h
}

// offset returns the first target that a unit evaluates, so that units do not all preempt on the same targets.
func offset(u *scheduler.Unit, n int) int {
	if n == 0 {
		return 0
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(u.Object.GetUID()))
	return int(h.Sum32() % uint32(n))
}
