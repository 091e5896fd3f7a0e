package avoidance

import (
	"maps"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
)

// The two plugins of this file depend on a history that changes while the targets do not. So they read it once in a cycle, and have no
// opinion when the scheduler asks them outside a cycle, to fill its caches. Units without failures all have the same, empty grouping.

// Plugins returns the filter and the score for the scheduler.
func (t *Tracker) Plugins() (filter, score scheduler.Plugin) { return closedFilter{t}, failureScore{t} }

// closedFilter keeps a unit off the agents that are barred for its namespace, unless no other agent matches it.
type closedFilter struct{ failures *Tracker }

type closedState struct {
	barred                   Counts
	searched, hasAlternative bool
}

// Name implements scheduler.Plugin.
func (closedFilter) Name() string { return "AgentClosed" }

// Inform implements scheduler.Informed.
func (f closedFilter) Inform(_ *controller.Manager, changed func()) {
	f.failures.mu.Lock()
	defer f.failures.mu.Unlock()
	f.failures.reopened = changed
}

// PreFilter implements scheduler.PreFilter.
func (f closedFilter) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if barred := f.failures.Barred(c.Unit.Key().Namespace); barred != nil {
		scheduler.Save(c, &closedState{barred: barred})
	}
	return nil
}

// Filter implements scheduler.Filter.
func (closedFilter) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[*closedState](c)
	if s == nil || s.barred[t.Name] == 0 {
		return nil
	}
	if !s.searched {
		s.searched, s.hasAlternative = true, hasAlternative(c, s.barred)
	}
	if !s.hasAlternative {
		return nil
	}
	return scheduler.RejectForGood("node(s) kept failing the units of this namespace")
}

// hasAlternative reports whether the unit would fit an agent that is not barred, once that agent is empty. A target that stands for a group
// may hide such an agent. If nothing else fits then, the scheduler asks again with all targets.
func hasAlternative(c *scheduler.Cycle, barred Counts) bool {
	for i, t := range c.Snapshot.Targets {
		if barred[t.Name] == 0 && (c.Snapshot.Times(i) > 1 || c.Fits(t.Keep(func(*scheduler.Unit) bool { return false })) == nil) {
			return true
		}
	}
	return false
}

// Group implements scheduler.Grouper.
func (f closedFilter) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	g := f.failures.Barred(u.Key().Namespace).Grouping()
	if g.Unit != "" { // the closures of two namespaces end at different times
		g.Unit += "/" + u.Key().Namespace
	}
	return g, true
}

// Requeue implements scheduler.Requeuer. The changed agent may have been the only alternative.
func (closedFilter) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.TargetAdded || e.Kind == scheduler.TargetChanged
}

// failureScore prefers the agents on which a unit and its predecessors have failed least.
type failureScore struct{ failures *Tracker }

// Name implements scheduler.Plugin.
func (failureScore) Name() string { return "AgentFailures" }

// Weight implements scheduler.Weigher. One failure outweighs any free capacity, of which a broken agent has the most.
func (failureScore) Weight() int64 { return 20 }

// PreScore implements scheduler.PreScore.
func (f failureScore) PreScore(c *scheduler.Cycle, _ []*scheduler.Target) *scheduler.Verdict {
	if avoided := f.failures.Avoided(c.Unit.Object); avoided != nil {
		scheduler.Save(c, avoided)
	}
	return nil
}

// Score implements scheduler.Score.
func (failureScore) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	avoided, _ := scheduler.Load[Counts](c)
	if avoided == nil {
		return 0
	}
	return scheduler.MaxScore / int64(1+avoided[t.Name])
}

// Group implements scheduler.Grouper.
func (f failureScore) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	g := f.failures.Avoided(u.Object).Grouping()
	g.ScoreOnly = true
	return g, true
}

// Grouping puts each of the agents in a group of its own.
func (c Counts) Grouping() scheduler.Grouping {
	if c == nil {
		return scheduler.Grouping{}
	}
	return scheduler.Grouping{Unit: strings.Join(slices.Sorted(maps.Keys(c)), ","), Target: func(t *scheduler.Target) string {
		if c[t.Name] == 0 {
			return ""
		}
		return t.Name
	}}
}
