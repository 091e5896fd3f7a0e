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
	Chosen    string // where it would go; empty when it fits nowhere, or waits for others of its gang or for another scheduler
	Nominated string // where others would have to leave for it then; empty when that is not done or would not help
	Message   string // the sentence of the pod's condition; empty when it would be placed
	Targets   []TargetVerdict

	Position int    // its place in the queue, from 1; 0 if it does not wait there
	HeldBy   string // the [Holder] that keeps it waiting whether or not it fits; Message has the reason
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
	c := s.cycle(u)
	e := &Explanation{Unit: strings.TrimPrefix(u.key.String(), "/"), Bound: u.target()}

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
		e.HeldBy, e.Message = hold.held.Plugin, hold.held.Reason
		return u.key.kind.reword(e), nil
	}
	if d.Target == nil {
		n := s.nominate(c, &d)
		if n.Target == "" && s.hasReservation(c) {
			n = &Nomination{Target: c.Nominated, reserved: true}
		}
		e.Nominated, e.Message = n.Target, whyNot(c, &d, n)
		for i := range e.Targets {
			e.Targets[i].explainRoom(u, n)
		}
		return u.key.kind.reword(e), nil
	}
	if e.Message = cmp.Or(s.whyElsewhere(u), s.whyAlone(u)); e.Message == "" {
		e.Chosen = d.Target.Name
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
