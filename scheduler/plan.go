package scheduler

import (
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/scheduler/internal/podsonly"
)

// ErrUnschedulable means that a unit fits no target of a [Plan]. The error that wraps it has the reasons.
var ErrUnschedulable = errors.New("unschedulable")

// Plan places plain values, without an API server. It holds targets and their units in memory, and the caller stores and carries out its
// decisions. The same targets and placements lead to the same decision, in whatever order they were added.
//
// A Plan runs the extension points from PreFilter to Score, and Preempt, on every target. It has no queue and no gangs. A call that fails
// changes nothing. A Plan is not safe for concurrent use.
type Plan struct {
	trial  *Trial            // is not shared, so its list of targets is changed in place
	placed map[string]string // the target of each unit in trial
}

// PlanConfig configures a [Plan]. The zero value works.
type PlanConfig struct {
	// Weights multiply the scores of plugins, as Config.Weights does.
	Weights map[string]int64
}

// NewPlan returns a Plan without targets. Its plugins are usually plugins.Default() and your own. It rejects a plugin of yours that
// implements an extension point that a Plan does not run. It needs plugins.Resources, plugins.NodeAffinity and plugins.Unschedulable, or
// replacements with the same Name.
func NewPlan(plugins []Plugin, cfg PlanConfig) (*Plan, error) {
	for _, p := range plugins {
		if p == nil || podsonly.Is(p) { // New reports the former, and the latter need their other stages only for pods
			continue
		}
		if err := checkStage(p); err != nil {
			return nil, err
		}
		if stage := schedulerOnlyStage(p); stage != "" {
			return nil, fmt.Errorf("scheduler: plugin %s implements %s, which a Plan does not call: use a Scheduler", p.Name(), stage)
		}
	}
	s, err := New(nil, plugins, Config{Workload: specWorkload(), Weights: cfg.Weights})
	if err != nil {
		return nil, err
	}
	for _, need := range []struct{ plugin, field string }{
		{"NodeResourcesFit", "Resources"}, {"NodeAffinity", "Selector"}, {"NodeUnschedulable", "Unschedulable"},
	} {
		if !slices.ContainsFunc(plugins, func(p Plugin) bool { return p.Name() == need.plugin }) {
			return nil, fmt.Errorf("scheduler: a Plan without plugin %s would ignore %s: include plugins.Default()", need.plugin, need.field)
		}
	}
	return &Plan{trial: &Trial{s: s}, placed: map[string]string{}}, nil
}

// SetTarget adds a target, or replaces the one of that name. Its units stay, even if they no longer fit.
func (p *Plan) SetTarget(target TargetSpec) error {
	obj, err := target.object()
	if err != nil {
		return fmt.Errorf("scheduler: target %q: %w", target.Name, err)
	}
	p.trial, err = p.trial.With(obj)
	return err
}

// Assign records an existing placement. It calls no plugin, so it can overcommit the target.
func (p *Plan) Assign(unit UnitSpec, target string) error {
	u, err := p.unplaced(unit)
	if err != nil {
		return err
	}
	i, ok := p.trial.find(target)
	if !ok {
		return fmt.Errorf("scheduler: unit %q: unknown target %q: add it with SetTarget, or use Place", unit.Name, target)
	}
	t := p.trial.targets[i].With(u)
	if name := t.Requested.dropNegative(); name != "" {
		return fmt.Errorf("scheduler: unit %q: the sum of %q on target %q overflows: use a larger unit of measure", unit.Name, name, target)
	}
	p.trial.targets[i], p.placed[unit.Name] = t, target
	return nil
}

// Place chooses a target for a unit and records that. If none fits, the error wraps [ErrUnschedulable]. The units that it preempts,
// Placement.Victims, are removed from the plan, and the caller must stop them.
func (p *Plan) Place(unit UnitSpec) (Placement, error) {
	u, err := p.unplaced(unit)
	if err != nil {
		return Placement{}, err
	}
	trial, placement, failed := p.trial.place(u)
	switch {
	case failed != nil && failed.Err != nil:
		return Placement{}, fmt.Errorf("scheduler: unit %q: plugin %s: %w", unit.Name, failed.Plugin, failed.Err)
	case failed != nil:
		return Placement{}, fmt.Errorf("scheduler: unit %q: %s", unit.Name, failed.failure())
	case placement.Target == "":
		return placement, fmt.Errorf("scheduler: unit %q is %w: %s", unit.Name, ErrUnschedulable, placement.Message)
	}
	p.trial, p.placed[unit.Name] = trial, placement.Target
	for _, victim := range placement.Victims {
		p.Remove(victim)
	}
	return placement, nil
}

// Explain returns each target's verdict and score for a unit that is not placed. It changes nothing.
func (p *Plan) Explain(unit UnitSpec) (*Explanation, error) {
	u, err := p.unplaced(unit)
	if err != nil {
		return nil, err
	}
	return p.trial.s.explain(p.trial.cycle(u))
}

// Remove frees the resources of a unit, and reports whether it was placed.
func (p *Plan) Remove(unit string) bool {
	i, ok := p.trial.find(p.placed[unit])
	if ok {
		p.trial.targets[i] = p.trial.targets[i].Keep(func(u *Unit) bool { return u.key.Name != unit })
		delete(p.placed, unit)
	}
	return ok
}

// RemoveTarget removes a target, if there is one of that name. It returns the target's units, which can then be placed again.
func (p *Plan) RemoveTarget(name string) []UnitSpec {
	trial, left := p.trial.Without(name)
	p.trial = trial
	var units []UnitSpec
	for _, obj := range left {
		units = append(units, obj.(*specObject[UnitSpec]).spec)
		delete(p.placed, obj.GetName())
	}
	return units
}

// Targets returns the targets with their units, sorted by name.
func (p *Plan) Targets() []*Target { return slices.Clone(p.trial.targets) }

// unplaced validates and reads a unit that must not be in the plan yet.
func (p *Plan) unplaced(unit UnitSpec) (*Unit, error) {
	if target, ok := p.placed[unit.Name]; ok {
		return nil, fmt.Errorf("scheduler: unit %q is already on target %q: Remove it first, or use another name", unit.Name, target)
	}
	obj, err := unit.object()
	if err != nil {
		return nil, fmt.Errorf("scheduler: unit %q: %w", unit.Name, err)
	}
	u, v := p.trial.s.unit(obj)
	if v != nil {
		return nil, fmt.Errorf("scheduler: unit %q: %s", unit.Name, v.failure())
	}
	if u.gang != (gang{}) {
		return nil, fmt.Errorf("scheduler: unit %q: plugin %s puts it in a gang, which needs a Scheduler", unit.Name, u.gang.plugin)
	}
	return u, nil
}

// schedulerOnlyStage names an interface of p that only a running Scheduler calls, or returns "".
func schedulerOnlyStage(p Plugin) string {
	switch p.(type) {
	case Informed:
		return "Informed"
	case Ranker:
		return "Ranker"
	case Holder:
		return "Holder"
	case Ganger:
		return "Ganger"
	case PostFilter:
		return "PostFilter"
	case Reserve:
		return "Reserve"
	case Permit:
		return "Permit"
	case PreBind:
		return "PreBind"
	case Bind:
		return "Bind"
	case PostBind:
		return "PostBind"
	}
	return ""
}
