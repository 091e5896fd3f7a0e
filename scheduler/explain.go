package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Explanation is what the scheduler thinks of a unit on each target, at one moment.
type Explanation struct {
	Unit      string // namespace/name
	Bound     string // where it is bound already; the verdicts then ask whether it would fit once more
	Chosen    string // where it would go; empty when it fits nowhere, or waits for a permit, its gang or another scheduler
	Nominated string // where capacity is kept for it, or would be freed by preemption; empty when neither applies
	Message   string // the sentence of the pod's condition; empty when it would be placed
	Targets   []TargetVerdict

	Requests Resources // what the unit needs on a target

	Position int    // its place in the queue, from 1; 0 if it does not wait there
	HeldBy   string // the [Holder] that keeps it waiting whether or not it fits; Message has the reason

	// ReservedFor names the waiting units whose reservation or nomination keeps it waiting: of quota if HeldBy is set, else of capacity.
	// For a member of a gang, it names all that keep capacity which the member could use, even if the gang needs more than that.
	ReservedFor []string
}

// TargetVerdict is one target's part of an explanation.
type TargetVerdict struct {
	Target  string
	Fits    bool
	Reasons []Verdict        // every filter that objects, not only the first; empty when it fits
	Score   int64            // weighted sum; 0 when it does not fit
	Scores  map[string]int64 // what each plugin gave, before weights

	Victims    []string // where it fits nowhere: who would have to leave this target for it
	Violations int      // how many of them would leave against a PodDisruptionBudget
	NoRoom     string   // why it would not help if others left; empty when it would, or was not asked for this target
}

// Explain answers, for any unit of the workload and without changing anything, each target's verdict and score. The
// object need not exist: what would happen to a pod can be asked before it is created. The error names a stage that
// failed. If several kinds of unit have the object's Go type, it needs its apiVersion and kind, or the UID of an existing unit.
func (s *Scheduler) Explain(obj kind.Instance) (*Explanation, error) {
	u, v := s.unit(obj)
	if v != nil {
		return nil, fmt.Errorf("explain %s/%s: %s", obj.GetNamespace(), obj.GetName(), v.failure())
	}
	e, err := s.explain(s.cycle(u))
	if err == nil {
		s.explainPermit(u, e)
	}
	return e, err
}

func (s *Scheduler) explain(c *Cycle) (*Explanation, error) {
	u := c.Unit
	e := &Explanation{Unit: strings.TrimPrefix(u.key.String(), "/"), Bound: u.target(), Requests: u.Requests}

	e.Position = s.queue.position(u.key)
	hold, held := s.hold(u)
	held = held && u.target() == "" && !u.finished()
	d := s.profile(u).decide(c)
	if failed := cmp.Or(hold.Failed, d.Failed); failed != nil {
		return nil, fmt.Errorf("explain %s: %s", e.Unit, failed.failure())
	}
	var feasible []*Target
	for _, t := range c.Snapshot.Targets {
		tv := TargetVerdict{Target: t.Name}
		if d.whole != nil {
			tv.Reasons = []Verdict{*d.whole}
		} else {
			tv.Reasons = c.objections(t)
			if v := d.Rejected[t.Name]; v != nil && len(tv.Reasons) == 0 { // of a stage that looks at all at once
				tv.Reasons = []Verdict{*v}
			}
		}
		if tv.Fits = len(tv.Reasons) == 0; tv.Fits {
			feasible = append(feasible, t)
		}
		e.Targets = append(e.Targets, tv)
	}
	if held {
		n := &Nomination{}
		if u.gang == (gang{}) { // the victims for a gang depend on its other members
			n = s.nominateHeld(u, nil)
		}
		e.HeldBy, e.Nominated, e.Message = hold.held.Plugin, n.Target, whyNot(c, &hold, n)
		e.ReservedFor = u.names(s.quotaBlockers(u))
		for i := range e.Targets {
			e.Targets[i].explainRoom(u, n)
		}
		return u.key.kind.reword(e), nil
	}
	if d.Target == nil {
		n := s.nominate(c, &d)
		if n.Target == "" && s.hasReservation(c) {
			n = &Nomination{Target: c.Nominated, reserved: true}
		}
		e.Nominated, e.Message = n.Target, whyNot(c, &d, n)
		e.ReservedFor = u.names(capacityBlockers(c, &d))
		for i := range e.Targets {
			e.Targets[i].explainRoom(u, n)
		}
		return u.key.kind.reword(e), nil
	}
	if e.Message = cmp.Or(s.whyElsewhere(u), s.whyAlone(u)); e.Message == "" {
		e.Chosen = d.Target.Name
	} else if s.gangQueued(u) { // it fits, but the other members may need what is reserved
		e.Nominated, e.ReservedFor = c.Nominated, u.names(capacityBlockers(c, &d))
	}
	given, v := s.profile(u).score(c, feasible)
	if v != nil {
		return nil, fmt.Errorf("explain %s: %s", e.Unit, v.failure())
	}
	next := 0 // of feasible
	for i := range e.Targets {
		t := &e.Targets[i]
		if !t.Fits {
			continue
		}
		t.Score, t.Scores = given.total[next], make(map[string]int64, len(given.byPlugin))
		for plugin, scores := range given.byPlugin {
			t.Scores[plugin] = scores[next]
		}
		next++
	}
	return u.key.kind.reword(e), nil
}

// gangQueued reports whether u waits in a gang that has enough members to be placed.
func (s *Scheduler) gangQueued(u *Unit) bool {
	if u.gang == (gang{}) || !s.queue.knows(u.key) {
		return false
	}
	rules, v := s.rules(u)
	waiting := s.queue.members(u.gang)
	return v == nil && waiting >= s.missing(u, rules, s.staying(u), waiting)
}

// quotaBlockers returns the waiting units without whose share of the quota u would not be held.
func (s *Scheduler) quotaBlockers(u *Unit) []*Unit {
	used, _ := s.cache.usageOf(u.key.Namespace)
	if _, held := s.holdAt(u, used); held {
		return nil
	}
	units := s.quotaReservers(u)
	for _, nominated := range s.cache.take().Nominated {
		for _, other := range nominated {
			if other.key.Namespace == u.key.Namespace && u.yieldsTo(other) {
				units = append(units, other)
			}
		}
	}
	return units
}

// capacityBlockers returns the units outside its gang that are nominated to targets where the cycle's unit would otherwise fit.
// A target that has room for one member of a gang may have had room for more.
func capacityBlockers(c *Cycle, d *decision) (units []*Unit) {
	if d.whole != nil {
		return nil
	}
	alone, snapshot := *c, *c.Snapshot
	alone.Snapshot, snapshot.Nominated = &snapshot, nil
	for name, nominated := range c.Snapshot.Nominated {
		if t, ok := snapshot.Target(name); ok && (c.Unit.gang != (gang{}) || c.Fits(t) != nil) && alone.Fits(t) == nil {
			units = append(units, nominated...)
		}
	}
	return slices.DeleteFunc(units, func(other *Unit) bool { return !c.Unit.yieldsTo(other) || c.Unit.inGangWith(other) })
}

// names returns the sorted names of other units, for a text about u.
func (u *Unit) names(others []*Unit) (names []string) {
	for _, other := range others {
		names = append(names, other.nameFor(u))
	}
	slices.Sort(names)
	return names
}

// whyElsewhere says that another scheduler is to place a unit. Empty: it is this one's.
func (s *Scheduler) whyElsewhere(u *Unit) string {
	name := u.Pod.Spec.SchedulerName
	if name == "" || s.profiles[name] != nil {
		return ""
	}
	return fmt.Sprintf("it waits for a scheduler called %s; this one is called %s", name, strings.Join(slices.Sorted(maps.Keys(s.profiles)), ", "))
}

func (t *TargetVerdict) explainRoom(u *Unit, n *Nomination) {
	if v := n.Rejected[t.Target]; v != nil {
		t.NoRoom = v.Reason
	}
	option := n.Options[t.Target]
	t.Violations = option.Violations
	for _, victim := range option.Units {
		t.Victims = append(t.Victims, victim.nameFor(u))
	}
}

// String is the explanation for people, a line per target, the best first.
func (e *Explanation) String() string {
	var b strings.Builder
	switch {
	case e.Chosen != "":
		fmt.Fprintf(&b, "%s would go to %s\n", e.Unit, e.Chosen)
	default:
		fmt.Fprintf(&b, "%s: %s\n", e.Unit, e.Message)
	}
	if e.Position > 1 {
		fmt.Fprintf(&b, "  number %d in the queue\n", e.Position)
	}
	if len(e.ReservedFor) > 0 {
		fmt.Fprintf(&b, "  what it needs is reserved for %s\n", strings.Join(e.ReservedFor, ", "))
	}
	sorted := slices.Clone(e.Targets)
	slices.SortStableFunc(sorted, func(a, b TargetVerdict) int {
		switch {
		case a.Fits != b.Fits && a.Fits:
			return -1
		case a.Fits != b.Fits:
			return 1
		}
		return int(b.Score - a.Score)
	})
	for _, t := range sorted {
		if t.Fits {
			fmt.Fprintf(&b, "  %s: fits, score %d\n", t.Target, t.Score)
			continue
		}
		fmt.Fprintf(&b, "  %s:", t.Target)
		for i, r := range t.Reasons {
			if i > 0 {
				b.WriteByte(';')
			}
			fmt.Fprintf(&b, " %s (%s)", r.Reason, r.Plugin)
		}
		if len(t.Victims) > 0 {
			fmt.Fprintf(&b, "; would fit without %s", strings.Join(t.Victims, ", "))
		}
		if t.Violations > 0 {
			fmt.Fprintf(&b, " (%d against a disruption budget)", t.Violations)
		}
		b.WriteByte('\n')
	}
	return b.String()
}
