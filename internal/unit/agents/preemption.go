package agents

import (
	"context"
	"errors"
	"math"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// budgetOf returns the UID of the set whose disruption budget a bound unit counts against, or "".
func (d *declared) budgetOf(unit kind.Instance) string {
	if d.view.InSet(unit) && d.status(unit).Available() {
		return string(controller.OwnerOf(unit).UID)
	}
	return ""
}

// preemption is plugins.Preemption, except that it never exceeds the disruption budget of a set.
type preemption struct {
	pool  *pool
	inner plugins.Preemption
	sets  []*controller.Informer[kind.Instance]
}

func (p *pool) newPreemption() *preemption {
	plugin := &preemption{pool: p}
	plugin.inner.UnitBudgets = plugin.budgets
	return plugin
}

// Name implements scheduler.Plugin.
func (p *preemption) Name() string { return p.inner.Name() }

// BorrowsRejected implements scheduler.Borrower.
func (*preemption) BorrowsRejected() {}

// Inform implements scheduler.Informed.
func (p *preemption) Inform(m *controller.Manager, changed func()) {
	for _, u := range p.pool.kinds {
		if u.declared.view.Sets == nil {
			continue
		}
		sets := controller.InformerFor(m, kind.Untyped(u.declared.view.Sets.Kind()))
		sets.OnChange(func(old, now kind.Instance) {
			if disruptions(now) > disruptions(old) {
				changed()
			}
		})
		p.sets = append(p.sets, sets)
	}
}

// disruptions returns how many available units a set allows to be disrupted. The set may be nil.
func disruptions(set kind.Instance) int32 {
	if set != nil {
		if allowed, limited := unitset.Disruptions(set); limited {
			return allowed
		}
	}
	return math.MaxInt32
}

func (p *preemption) budgets() map[string]int32 {
	all := map[string]int32{}
	for _, sets := range p.sets {
		for _, set := range sets.List() {
			if allowed, limited := unitset.Disruptions(set); limited {
				all[string(set.GetUID())] = allowed
			}
		}
	}
	return all
}

// Preempt implements scheduler.Preemptor. Its rejections name this plugin, so that Requeue is asked.
func (p *preemption) Preempt(c *scheduler.Cycle, rejected map[string]*scheduler.Verdict) *scheduler.Nomination {
	if policy := c.Unit.Pod.Spec.PreemptionPolicy; policy != nil && *policy == corev1.PreemptNever {
		return &scheduler.Nomination{Refused: "this unit does not preempt others."}
	}
	n := p.inner.Preempt(c, rejected)
	if n.Target != "" && n.Options[n.Target].Violations == 0 {
		return n
	}
	if n.Target != "" { // this is the best option, so every option exceeds a budget
		for name := range n.Options {
			n.Rejected[name] = scheduler.RejectForGood("Preemption would exceed the minAvailable of a set")
		}
		n.Target, n.Options = "", nil
	}
	for name, verdict := range n.Rejected {
		if verdict.Plugin == "" {
			own := *verdict
			own.Plugin = p.Name()
			n.Rejected[name] = &own
		}
	}
	return n
}

// CountViolations implements scheduler.BudgetCounter.
func (p *preemption) CountViolations(scheduler.Preemptor) func([]*scheduler.Unit) int {
	return p.inner.CountViolations(&p.inner)
}

// Group implements scheduler.Grouper.
func (*preemption) Group(*scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, true
}

// Requeue implements scheduler.Requeuer, for a budget that has grown and for a unit that is no longer busy or available.
func (*preemption) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	if e.Kind != scheduler.UnitChanged || e.Was == nil {
		return e.Kind == scheduler.OtherChanged
	}
	was, now := e.Was, e.Unit
	exposed := was.Busy || *now.Pod.Spec.Priority < *was.Pod.Spec.Priority || (was.Budget != "" && now.Budget == "")
	return exposed && !now.Busy && *now.Pod.Spec.Priority < *u.Pod.Spec.Priority
}

// evict preempts a unit. The scheduler has chosen it from its caches, so busy units and budgets are checked again.
func (d *declared) evict(ctx context.Context, c client.Client, victim kind.Instance, why string) error {
	idle := func(unit kind.Instance) error {
		if needs, _ := d.needs(unit); needs.Busy {
			return errors.New("it has become busy")
		}
		return nil
	}
	if !d.view.InSet(victim) {
		return d.view.Evict(ctx, c, victim, unitstate.ReasonPreempted, why, idle)
	}
	return d.view.Sets.Disrupt(ctx, c, victim, func(withinBudget func(kind.Instance) error) error {
		check := func(unit kind.Instance) error { return errors.Join(idle(unit), withinBudget(unit)) }
		return d.view.Evict(ctx, c, victim, unitstate.ReasonPreempted, why, check)
	})
}
