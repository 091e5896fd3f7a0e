package scheduler

import (
	"slices"

	"go.uber.org/zap"
)

const (
	// minMixedTargets is the number of targets from which grouping pays off even though some plugin must evaluate each of them.
	minMixedTargets = 32

	// largeCluster is the number of targets from which a plugin without Group gets a warning.
	largeCluster = 500
)

// mixed splits a profile in which a plugin has an extension point from PreFilter to Score, but no Group. Only the scheduler's loop uses it.
type mixed struct {
	grouped, ungrouped *profile
	minTargets         int
	warned             bool
}

// newMixed returns nil if the profile has no such plugin.
func newMixed(p *profile) *mixed {
	var grouped, ungrouped []Plugin
	for _, plugin := range p.all {
		if _, ok := plugin.(Grouper); !ok && decides(plugin) {
			ungrouped = append(ungrouped, plugin)
		} else {
			grouped = append(grouped, plugin)
		}
	}
	if ungrouped == nil {
		return nil
	}
	return &mixed{
		grouped: &profile{stages: newStages(grouped), weights: p.weights}, minTargets: minMixedTargets,
		ungrouped: &profile{stages: newStages(ungrouped), weights: p.weights},
	}
}

func decides(p Plugin) bool {
	switch p.(type) {
	case PreFilter, Filter, FilterAll, PreScore, Score:
		return true
	}
	return false
}

// decideMixed asks the Groupers about groups, and the other plugins about each target that those accept. It returns a nil cycle if all
// plugins must be asked about each target, as for a unit that fits nowhere. No rejection is remembered for other units.
func (s *Scheduler) decideMixed(p *profile, u *Unit) (*Cycle, decision) {
	targets := len(s.cache.take().Targets)
	if targets >= largeCluster && !p.mixed.warned {
		p.mixed.warned = true
		for _, plugin := range p.mixed.ungrouped.all {
			s.log.Warn("a plugin has no Group method, so it is called for each unit and target, and for waiting units after each change",
				zap.String("plugin", plugin.Name()), zap.Int("targets", targets))
		}
	}
	if targets < p.mixed.minTargets || pinnedTo(u.Pod) != "" { // a pinned unit is like few others
		return nil, decision{}
	}
	c, whole := p.groups.cycle(u, s.cache, s.calls)
	if c == nil {
		return nil, decision{}
	}
	m := &mixedCycle{mixed: p.mixed, groups: c, each: &Cycle{Unit: u, Snapshot: whole, calls: c.calls, state: c.state}}
	m.shape, m.overlay = p.groups.shape, p.groups.overlay
	m.each.begin, m.each.filters = []named[PreFilter]{{stage: m}}, []named[Filter]{{stage: m}}
	d := m.decide()
	if m.askedOthers || (d.Target == nil && d.Failed == nil) {
		return nil, decision{}
	}
	c.Snapshot, c.begin, c.filters, c.reviews = whole, p.preFilters, p.filters, p.reviewers
	return c, d
}

// mixedCycle is one decision of decideMixed.
type mixedCycle struct {
	*mixed
	groups, each *Cycle // for the Groupers and for the others; they share their state
	shape        *shape
	overlay      *peered // may be nil
	askedOthers  bool    // a plugin has called Fits or PreFilter of each, to which the Groupers could not respond for every target
}

// PreFilter and Filter stand in for the plugins in the cycle m.each.
func (m *mixedCycle) PreFilter(*Cycle) *Verdict { return m.Filter(nil, nil) }

func (m *mixedCycle) Filter(*Cycle, *Target) *Verdict {
	m.askedOthers = true
	return nil
}

func (m *mixedCycle) decide() decision {
	feasible, v := m.feasible()
	switch {
	case v != nil && v.Code == Failed:
		return decision{Failed: v}
	case len(feasible) == 0:
		return decision{}
	case len(feasible) == 1:
		return decision{Target: feasible[0]}
	}
	scores, v := m.score(feasible)
	if v != nil {
		return decision{Failed: v}
	}
	best, most := scores.best(feasible)
	t := chosen(best, m.each.Unit.seat())
	return decision{Target: t, Scores: map[string]int64{t.Name: most}}
}

// feasible returns the targets that all plugins accept, in the order of the whole snapshot, or a verdict that concerns all targets.
func (m *mixedCycle) feasible() ([]*Target, *Verdict) {
	c, each := m.groups, m.each
	c.begin, c.filters = m.grouped.preFilters, m.grouped.filters
	if v := c.PreFilter(); v != nil {
		return nil, v
	}
	for _, p := range m.ungrouped.preFilters {
		if v := each.calls.call(p.name, "PreFilter", func() *Verdict { return p.stage.PreFilter(each) }); v != nil {
			return nil, v
		}
	}
	accepted, v := m.grouped.accepted(c, c.Snapshot.Targets, c.Fits)
	if v != nil {
		return nil, v
	}
	fits := make([]bool, m.classes())
	for _, t := range accepted {
		fits[m.classOf(t)] = true
	}
	candidates := slices.DeleteFunc(slices.Clone(each.Snapshot.Targets), func(t *Target) bool { return !fits[m.classOf(t)] })
	return m.ungrouped.accepted(each, candidates, func(t *Target) *Verdict { return each.fitsBy(m.ungrouped.filters, t) })
}

// accepted returns the targets that pass fits and the FilterAll stages.
func (s *profile) accepted(c *Cycle, targets []*Target, fits func(*Target) *Verdict) ([]*Target, *Verdict) {
	feasible := make([]*Target, 0, len(targets))
	for _, t := range targets {
		if v := fits(t); v == nil {
			feasible = append(feasible, t)
		} else if v.Code == Failed {
			return nil, v
		}
	}
	feasible, v := s.filterAll(c, feasible, map[string]*Verdict{})
	if v != nil && v.Code != Failed {
		v = &Verdict{Code: Failed, Plugin: v.Plugin, Reason: v.Reason}
	}
	return feasible, v
}

// score returns the total of each feasible target. Within a class, the Groupers' totals differ only by the rank.
func (m *mixedCycle) score(feasible []*Target) (scores, *Verdict) {
	representatives := m.regroup(feasible)
	if v := m.groups.PreFilter(); v != nil { // its saved state may refer to the former representatives
		return scores{}, v
	}
	shared, v := m.grouped.score(m.groups, representatives)
	if v != nil {
		return scores{}, v
	}
	own, v := m.ungrouped.score(m.each, feasible)
	if v != nil {
		return scores{}, v
	}
	base, positions := make([]int64, m.classes()), make([]int, m.classes())
	for i, t := range representatives {
		base[m.classOf(t)] = shared.total[i] - m.shape.members[t.slot()].rank
		positions[m.classOf(t)] = i
	}
	for i, t := range feasible {
		own.total[i] += base[m.classOf(t)] + m.shape.members[t.slot()].rank
		if shared.ties != nil {
			own.ties = append(own.ties, shared.ties[positions[m.classOf(t)]])
		}
	}
	return own, nil
}

// regroup splits each class into its feasible targets and the others, because a score may depend on how many are feasible. It replaces
// the Groupers' snapshot, and returns the representatives of the feasible groups.
func (m *mixedCycle) regroup(feasible []*Target) (representatives []*Target) {
	s := &Snapshot{Nominated: m.groups.Snapshot.Nominated, index: map[string]int{}, sums: m.shape.sums, members: m.shape.members}
	positions := make([]int, 2*m.classes()) // in s.groups, from 1
	for _, t := range m.each.Snapshot.Targets {
		part, fits := 2*m.classOf(t), len(feasible) > 0 && feasible[0] == t
		if fits {
			part, feasible = part+1, feasible[1:]
		}
		if positions[part] == 0 {
			s.index[t.Name] = len(s.Targets)
			s.Targets, s.groups = append(s.Targets, t), append(s.groups, group{target: t, sums: make([]int64, m.shape.counts)})
			positions[part] = len(s.groups)
			if fits {
				representatives = append(representatives, t)
			}
		}
		m.addTo(&s.groups[positions[part]-1], t)
	}
	m.groups.Snapshot = s
	return representatives
}

func (m *mixedCycle) addTo(g *group, t *Target) {
	g.times++
	add := func(counts []int64, sign int64) {
		for i, n := range counts {
			g.sums[i] += sign * n
		}
	}
	peered := m.peered(t)
	add(m.shape.members[t.slot()].counts, 1)
	add(peered.hidden.counts, -1)
	add(peered.now.counts, 1)
}

// classes is the number of classes of the shape and its overlay together.
func (m *mixedCycle) classes() int {
	if m.overlay == nil {
		return len(m.shape.list)
	}
	return len(m.shape.list) + len(m.overlay.list)
}

func (m *mixedCycle) classOf(t *Target) int {
	if m.overlay != nil {
		if now := m.peered(t).now; now.target != nil {
			return len(m.shape.list) + now.class
		}
	}
	return m.shape.members[t.slot()].class
}

func (m *mixedCycle) peered(t *Target) peeredMember {
	if m.overlay == nil {
		return peeredMember{}
	}
	return m.overlay.members[t.slot()]
}
