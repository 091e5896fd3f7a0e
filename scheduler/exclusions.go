package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// exclusions returns the verdicts with which plugins keep a unit off a target whatever else runs there, and their failures.
//
// The plugins see only that target, without its units, so one that counts units may object wrongly. Callers therefore compare the results
// before and after a change, and act only on a verdict that is new.
func (s *Scheduler) exclusions(plugins []Plugin, u *Unit, t *Target) (all []*Verdict) {
	t = withoutUnits(t)
	c := NewCycle(u, &Snapshot{Targets: []*Target{t}, index: map[string]int{t.Name: 0}})
	c.calls = s.calls
	for _, p := range plugins {
		stages := newStages([]Plugin{p})
		c.begin, c.filters = stages.preFilters, stages.filters
		v := c.PreFilter()
		if v == nil {
			v = c.Fits(t)
		}
		if filter, ok := p.(FilterAll); ok && v == nil {
			v = s.calls.call(p.Name(), "FilterAll", func() *Verdict {
				rejected, failed := filter.FilterAll(c, c.Snapshot.Targets)
				return cmp.Or(failed, rejected[t.Name])
			})
		}
		if v != nil && (v.Code == Unresolvable || v.Code == Failed) {
			all = append(all, v)
		}
	}
	return all
}

// findExclusions is exclusions for the objects of a bound unit and its target, as sentences that name the plugin. It also works while the
// scheduler does not run, but then leaves out the Informed plugins, whose informers have not synced.
func (s *Scheduler) findExclusions(plugins []Plugin, unit, target kind.Instance) (all []string) {
	u, v := s.unit(unit)
	if v != nil {
		return []string{v.failure()}
	}
	t, known := s.cache.take().Target(target.GetName())
	if !known { // otherwise only the informer converts targets, so that the workload sees their versions in order
		if t, v = s.target(target); v != nil {
			return []string{v.failure()}
		}
	}

	if s.others != nil && !rungroup.IsClosed(s.others.Leading()) {
		plugins = slices.DeleteFunc(slices.Clone(plugins), func(p Plugin) bool { _, informed := p.(Informed); return informed })
	}
	for _, v := range s.exclusions(plugins, u, t) {
		all = append(all, fmt.Sprintf("plugin %s: %s", v.Plugin, u.key.kind.words.Replace(v.Reason)))
	}
	return all
}
