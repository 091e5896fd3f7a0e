package scheduler

import (
	"encoding/binary"
	"maps"
	"reflect"
	"slices"
	"time"
)

// memo caches the result of each target for units that fit nowhere and are equivalent for all filters, if those depend only on the target.
// A result holds until the target's state changes, which includes adding or removing a nomination (see cache.touch). Only the scheduler's
// loop uses it.
type memo struct {
	since      time.Time
	targets    []*Target           // in snapshot order; nil if never evaluated
	rejected   map[string]*Verdict // by target
	objections map[objection]int   // how often each objection occurs
	found      map[reflect.Type]any
}

// objection is a reason for rejecting a target.
type objection struct{ plugin, reason string }

func countObjections(rejected map[string]*Verdict) map[objection]int {
	counts := make(map[objection]int)
	for _, v := range rejected {
		counts[objection{v.Plugin, v.Reason}]++
	}
	return counts
}

// maxRemembered limits the cached targets, counted once for each memo, to about 50 MB.
const maxRemembered = 1 << 18

// memo returns the cached results for units like the one last passed to ask, or nil if their filters depend on more than the target.
func (g *groups) memo(u *Unit, targets int) *memo {
	if g.demand.unit != u || g.demand.concern.keptOut {
		return nil
	}
	key := binary.AppendVarint(nil, int64(u.Priority()))
	key = binary.AppendUvarint(key, u.key.kindIndex())
	for i := range g.askers {
		grouping := &g.demand.groupings[i]
		if grouping.ScoreOnly || !g.askers[i].objects {
			key = append(key, 0)
			continue
		}
		if grouping.Target != nil || len(grouping.Counts) > 0 {
			return nil
		}
		key = appendString(append(key, 1), grouping.Unit)
	}
	m := g.memos[string(key)]
	if m != nil && time.Since(m.since) < refusalAge {
		return m
	}
	maps.DeleteFunc(g.memos, func(_ string, m *memo) bool { return time.Since(m.since) >= refusalAge })
	if g.memos == nil || len(g.memos)*targets >= maxRemembered {
		g.memos = make(map[string]*memo)
	}
	m = &memo{since: time.Now()}
	g.memos[string(key)] = m
	return m
}

// recall decides a unit from the cached results. It returns false if the unit fits a target other than its nominated one, or a plugin
// rejects all targets.
func (s *profile) recall(c *Cycle, m *memo) (decision, bool) {
	c.begin, c.filters, c.reviews = s.preFilters, s.filters, s.reviewers
	whole := c.Snapshot
	c.Snapshot = &Snapshot{}
	v := c.PreFilter()
	c.Snapshot = whole
	if v != nil {
		return decision{}, false
	}
	if d, ok := s.kept(c); ok {
		return d, true
	}
	if !m.update(c) {
		return decision{}, false
	}
	c.memo = m
	return decision{Rejected: m.rejected, objections: maps.Clone(m.objections)}, true
}

// update runs the filters on the targets that have changed. It returns false if the unit fits one of them, or a plugin failed.
func (m *memo) update(c *Cycle) bool {
	targets := c.Snapshot.Targets
	if len(targets) != len(m.targets) {
		m.forget(len(targets))
	}
	own, nominated := c.Snapshot.index[c.Nominated]
	for i, t := range targets {
		known := m.targets[i]
		if known == t && !(nominated && i == own) {
			continue
		}
		if known != nil && known.Name != t.Name {
			m.forget(len(targets))
			return m.update(c)
		}
		v := c.Fits(t)
		if v == nil || v.Code == Failed {
			return false
		}
		if before := m.rejected[t.Name]; before != nil {
			before := objection{before.Plugin, before.Reason}
			if m.objections[before]--; m.objections[before] == 0 {
				delete(m.objections, before)
			}
		}
		m.rejected[t.Name] = v
		m.objections[objection{v.Plugin, v.Reason}]++
		if m.targets[i] = t; !c.lasts(t) {
			m.targets[i] = &Target{Name: t.Name}
		}
	}
	return true
}

func (m *memo) forget(targets int) {
	m.targets, m.rejected, m.objections = make([]*Target, targets), make(map[string]*Verdict, targets), make(map[objection]int)
}

// lasts reports whether the result for a target holds for other units. It does not if this unit is nominated there, or if a unit that is
// nominated there has anti-affinity or the priority of its gang, which may change.
func (c *Cycle) lasts(t *Target) bool {
	return t.Name != c.Nominated && !slices.ContainsFunc(c.Snapshot.Nominated[t.Name], func(u *Unit) bool { return ranked(u) || len(u.AntiAffinity) > 0 })
}

func ranked(u *Unit) bool { return u.rank != nil }

// recalled is a plugin's cache entry for a target.
type recalled[T any] struct {
	about *Target
	noted *T
}

// Recall returns a cache entry in which a [Preemptor] can keep its results for target t of the cycle's snapshot. The
// entry is shared by unschedulable units that have the same priority and are equivalent for all filters.
//
// The entry is a zero T on first use, after the target or the nominations to it have changed, and on every call if the
// filters depend on more than the target itself. The Preemptor may write to the entry only during its Preempt call.
func Recall[T any](c *Cycle, t *Target) *T {
	if c.memo == nil {
		return new(T)
	}
	all, ok := c.memo.found[reflect.TypeFor[T]()].(*[]recalled[T])
	if !ok {
		all = new([]recalled[T])
		if c.memo.found == nil {
			c.memo.found = make(map[reflect.Type]any)
		}
		c.memo.found[reflect.TypeFor[T]()] = all
	}
	slot := t.slot()
	if slot >= len(*all) {
		*all = append(*all, make([]recalled[T], slot+1-len(*all))...)
	}
	r := &(*all)[slot]
	if r.about == t && t.Name != c.Nominated {
		return r.noted
	}
	noted := new(T)
	if c.lasts(t) && !slices.ContainsFunc(t.Units, ranked) {
		*r = recalled[T]{t, noted}
	}
	return noted
}
