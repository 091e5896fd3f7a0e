package agents

import (
	"fmt"
	"math"
	"strconv"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/workload/placement"
	"github.com/keelson-dev/keelson/scheduler"
)

// spreadOf returns the values for placement.Unit.Group and Spread.
func (d *declared) spreadOf(unit kind.Instance, needs *agent.Needs) (group string, rules []placement.Spread) {
	if len(needs.Spread) == 0 {
		return "", nil
	}
	group = unit.GetNamespace() + "/" + d.groupOf(unit, needs)
	// A rollout starts a successor before it stops a unit, so the new template must not be kept from the places of the old one.
	if needs.Gang == "" && agent.Index(unit) < 0 {
		group += "/" + unit.GetLabels()[agentapi.RevisionLabel]
	}
	if data := d.status(unit).Data(); data != nil && data.Pinned && data.Created { // no rule may keep it from its only place
		return group, nil
	}
	for _, rule := range needs.Spread {
		rules = append(rules, placement.Spread(rule))
	}
	return group, rules
}

// spread is the scheduler plugin of Needs.Spread.
type spread struct{ places *dataPlaces }

// headcount is a number of members. Max limits all of them, but the preference counts only those that stay: otherwise a replacement would
// avoid the place that is about to become free, and nothing moves it there later.
type headcount struct{ all, staying int64 }

func (h headcount) plus(other headcount, times int64) headcount {
	return headcount{all: h.all + times*other.all, staying: h.staying + times*other.staying}
}

// headcountOf returns the headcount of one member.
func headcountOf(kin placement.Kin) headcount {
	if kin.Vacates {
		return headcount{all: 1}
	}
	return headcount{all: 1, staying: 1}
}

// spreadCounts is the number of members for one placement.Spread.
type spreadCounts struct {
	placement.Spread
	plugin  spread
	byValue map[string]headcount // nil without a label
	least   int64                // that stay, among the targets that fit
}

// Name implements scheduler.Plugin.
func (spread) Name() string { return "AgentSpread" }

// Weight implements scheduler.Weigher. The first member too many outweighs free capacity, but not a failure.
func (spread) Weight() int64 { return 10 }

// Inform implements scheduler.Informed.
func (p spread) Inform(_ *controller.Manager, changed func()) {
	p.places.changed = append(p.places.changed, changed)
}

// membersOn counts the members of a unit's group that are on a target, or will return to their data there.
func (p spread) membersOn(t *scheduler.Target, u *scheduler.Unit) (n headcount) {
	own := private.Of(u)
	for _, place := range p.places.vacant(t, u) {
		if place.group == own.Group {
			n = n.plus(headcount{all: 1, staying: 1}, 1)
		}
	}
	for kin, units := range private.Of(t).Census.ByKin() {
		if kin.Group == own.Group {
			n = n.plus(headcountOf(kin), units)
		}
	}
	if !u.Tried {
		return n
	}

	// A unit that is tried, as when its data is about to move, must not be in its own way.
	for _, other := range t.Units {
		if private.Of(other).Group == own.Group && other.Object.GetUID() == u.Object.GetUID() {
			n = n.plus(headcountOf(private.Of(other).Kin), -1)
		}
	}
	return n
}

// PreFilter implements scheduler.PreFilter.
func (p spread) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	var all []*spreadCounts
	for _, rule := range private.Of(c.Unit).Spread {
		counts := &spreadCounts{Spread: rule, plugin: p}
		all = append(all, counts)
		if rule.Label == "" {
			continue
		}
		counts.byValue = map[string]headcount{}
		for i, t := range c.Snapshot.Targets {
			value := t.Node.Labels[rule.Label]
			counts.byValue[value] = counts.byValue[value].plus(p.membersOn(t, c.Unit), c.Snapshot.Times(i))
		}
	}
	if all != nil {
		scheduler.Save(c, all)
	}
	return nil
}

// beside returns how many members share a target's value. t may differ from the snapshot, as when preemption tries it without victims.
func (s *spreadCounts) beside(c *scheduler.Cycle, t *scheduler.Target) headcount {
	if s.Label == "" {
		return s.plugin.membersOn(t, c.Unit)
	}
	n := s.byValue[t.Node.Labels[s.Label]]
	if counted, ok := c.Snapshot.Target(t.Name); ok && counted != t {
		n = n.plus(s.plugin.membersOn(t, c.Unit), 1).plus(s.plugin.membersOn(counted, c.Unit), -1)
	}
	return n
}

// Filter implements scheduler.Filter.
func (spread) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	all, _ := scheduler.Load[[]*spreadCounts](c)
	for _, s := range all {
		switch {
		case s.Max == 0:
		case s.Label != "" && t.Node.Labels[s.Label] == "":
			return scheduler.RejectForGood("node(s) had no label %s to spread over", s.Label)
		case s.beside(c, t).all < int64(s.Max):
		case s.Label == "":
			return scheduler.Reject("node(s) already had %d of the unit's set or gang", s.Max)
		default:
			return scheduler.Reject("node(s) were in a %s that already had %d of the unit's set or gang", s.Label, s.Max)
		}
	}
	return nil
}

// PreScore implements scheduler.PreScore.
func (spread) PreScore(c *scheduler.Cycle, feasible []*scheduler.Target) *scheduler.Verdict {
	all, _ := scheduler.Load[[]*spreadCounts](c)
	for _, s := range all {
		s.least = math.MaxInt64
		for _, t := range feasible {
			s.least = min(s.least, s.beside(c, t).staying)
		}
	}
	return nil
}

// Score implements scheduler.Score. Each rule has more weight than the next.
func (spread) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	all, _ := scheduler.Load[[]*spreadCounts](c)
	if all == nil {
		return 0
	}
	for i, s := range all {
		if excess := s.beside(c, t).staying - s.least; excess > 0 { // it then ranks below every target that is best for this rule
			return scheduler.MaxScore * (int64(i)*(1+excess) + 1) / (int64(len(all)) * (1 + excess))
		}
	}
	return scheduler.MaxScore
}

// Group implements scheduler.Grouper.
func (p spread) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	own := private.Of(u)
	if own.Group == "" {
		return scheduler.Grouping{}, true
	}
	return scheduler.Grouping{Unit: fmt.Sprint(own.Group, own.Spread, p.places.view(u)), Target: func(t *scheduler.Target) string {
		members := p.membersOn(t, u)
		key := strconv.AppendInt(nil, members.all, 10)
		key = strconv.AppendInt(append(key, '/'), members.staying, 10)
		for _, rule := range own.Spread {
			key = strconv.AppendQuote(key, t.Node.Labels[rule.Label])
		}
		return string(key)
	}}, true
}

// Requeue implements scheduler.Requeuer.
func (spread) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	switch group := private.Of(u).Group; e.Kind {
	case scheduler.UnitGone:
		return private.Of(e.Unit).Group == group
	case scheduler.UnitChanged:
		return e.Was != nil && private.Of(e.Was).Group == group && private.Of(e.Unit).Group != group
	default:
		return true
	}
}
