package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

const (
	followShare   = 0.45 // of the remaining budget, for following up on discoveries before the usual faults
	minFollowRuns = 8    // for the combinations of one discovery, and again for its faults
	maxCombined   = 3    // edits on top of each other
)

// discovery is an input that has reached new code, judged by the coverage or by the controller's behavior.
type discovery struct {
	edit *edit // or else
	mark childMark
}

func (d discovery) isLearned() bool { return d.edit == nil || d.edit.isLearned() }

// guide follows up on the inputs that reach new code: it combines them with others, and places faults in them.
//
// The coverage is one number for the process, which only rises. It therefore attributes code to the first input that reaches it, and
// reveals nothing about code that an earlier test has run.
type guide struct {
	behaviors   map[string]bool // of the runs with learned inputs so far
	novel       bool            // the current experiment has added to those
	marks       []childMark     // that the current experiment has seen work
	discoveries []discovery     // in the order of their experiments
	pending     []discovery     // those that are learned come first

	followed, combinations, extraFaults int
	cut                                 bool // a discovery has had fewer runs than it needs
}

// noteBehavior records the kinds of requests of a run, and the fields that the controller's results have.
func (g *guide) noteBehavior(r *Run) {
	known := len(g.behaviors)
	for n := 0; r.stage(n).reached(); n++ {
		s := r.stage(n)
		maps.Copy(g.behaviors, s.requestKinds())
		for _, w := range r.steps[s.step].writes {
			if w.actor != byProcess || w.new == nil {
				continue
			}
			for path := range r.plainFields(&object{id: w.id, apiKind: w.kind, api: w.new}) {
				if !isMetadata(path) && (r.creator(w.uid) != byTest || within(path, "status")) { // the others may be copies of the input
					g.behaviors[r.nameOf(w.id)+" "+path] = true
				}
			}
		}
	}
	g.novel = g.novel || len(g.behaviors) > known
}

// conductGuided conducts an experiment, and notes its inputs if they have reached new code.
func (s *inputSearch) conductGuided(e experiment) (instead []experiment) {
	s.t.Helper()
	s.novel, s.marks = false, nil
	before := testing.Coverage()
	instead = s.conduct(e)
	foundNothing := !s.novel && (!s.hasCoverage || testing.Coverage() == before)
	if foundNothing {
		return instead
	}
	for _, m := range s.marks {
		s.discover(discovery{mark: m})
	}
	for _, edit := range e.edits {
		if len(e.edits) == 1 || s.effects[edit.field] || edit.isLearned() {
			s.discover(discovery{edit: edit})
		}
	}
	return instead
}

func (g *guide) discover(d discovery) {
	if slices.Contains(g.discoveries, d) {
		return
	}
	i := len(g.pending)
	for i > 0 && d.isLearned() && !g.pending[i-1].isLearned() {
		i--
	}
	g.discoveries, g.pending = append(g.discoveries, d), slices.Insert(g.pending, i, d)
}

// follow gives the pending discoveries a part of the remaining budget.
func (s *inputSearch) follow(part float64) {
	s.t.Helper()
	enough := s.budget.portion(part)
	for len(s.pending) > 0 && !s.stopped() && !enough() {
		d := s.pending[0]
		share := part / float64(2*len(s.pending))
		allowance := func() func() bool {
			used, least := s.budget.portion(share), s.budget.spent+minFollowRuns
			return func() bool { return s.stopped() || (used() && s.budget.spent >= least) }
		}
		s.pending = s.pending[1:]
		s.followed++
		if d.edit != nil {
			s.combine(d.edit, allowance())
		}
		if ref := s.referenceFor(d); ref != nil {
			s.injectFaults(d, ref, allowance())
		}
	}
}

// combine tries other edits on top of one.
func (s *inputSearch) combine(base *edit, enough func() bool) {
	s.t.Helper()
	if !base.works || strings.Count(base.id, baseMark)+1 >= maxCombined {
		return
	}
	defer base.to.release()
	var edits []*edit
	for _, e := range s.partners(base) {
		edits = append(edits, e.on(base))
	}
	var queue []experiment
	for _, b := range s.batches(edits) {
		queue = append(queue, s.editing(b, true))
	}
	for len(queue) > 0 && !enough() {
		instead := s.conductGuided(queue[0])
		s.combinations += queue[0].size() - sizeOf(instead)
		queue = append(instead, queue[1:]...)
	}
	s.cut = s.cut || len(queue) > 0
}

// partners returns the edits to combine with base, the most promising first.
func (s *inputSearch) partners(base *edit) []*edit {
	var near, found, own []*edit
	for _, e := range s.learned {
		if base.hint != nil && e.hint.Function == base.hint.Function {
			near = append(near, e)
		}
	}
	for _, d := range s.discoveries {
		if d.edit != nil {
			found = append(found, d.edit)
		}
	}
	if base.isLearned() {
		own = slices.DeleteFunc(slices.Clone(s.edits), func(e *edit) bool { return !e.isOwn() })
	}
	seen := map[*edit]bool{}
	return slices.DeleteFunc(slices.Concat(near, found, s.learned, own), func(e *edit) bool {
		isRepeated := seen[e]
		seen[e] = true
		return isRepeated || !base.admits(e)
	})
}

// admits reports whether another edit can be made on top of this one.
func (e *edit) admits(other *edit) bool {
	for base := e; base != nil; base = base.base {
		if within(other.Path, base.Path) || within(base.Path, other.Path) {
			return false
		}
	}
	return other.sample == e.sample && other.After == nil
}

// on returns the same change as an edit of the result of another.
func (e *edit) on(base *edit) *edit {
	out := &edit{Edit: e.On(base.Edit), sample: e.sample, id: e.id + baseMark + base.id, field: e.field, hint: e.hint, base: base}
	out.from, out.to = base.to, &creation{}
	out.Sticky = e.Sticky || base.dependsOnHistory() || base.mentions(retentionWords)
	return out
}

// referenceFor prepares a scenario with the input of a discovery. It returns nil if no fault could be judged in it.
func (s *inputSearch) referenceFor(d discovery) *reference {
	s.t.Helper()
	var steps []string
	switch e := d.edit; {
	case s.stopped() || !slices.ContainsFunc(classes(), s.wants):
	case e == nil:
		steps = []string{d.mark.id()}
	case e.making != nil && e.undoing != nil && !e.mentions(retentionWords):
		steps = []string{e.id, e.id + finalMark, recreation}
	case e.making != nil || (e.works && e.dependsOnHistory()):
		steps = []string{e.id + finalMark}
	}
	if steps == nil {
		return nil
	}
	ref, _ := s.referenceWith(steps)
	return ref
}

// injectFaults tries the faults in the steps of a discovery, first those at requests and objects that the samples alone do not cause.
func (s *inputSearch) injectFaults(d discovery, ref *reference, enough func() bool) {
	s.t.Helper()
	subject := func(f fault) string {
		target, _, _ := strings.Cut(f.target, "#")
		return target
	}
	usual := map[string]bool{}
	for _, f := range s.ref.base.candidates() {
		usual[subject(f)] = true
	}
	// Such an input may suspend the controller, so the faults must not change what it has seen before, or need a repair.
	isCommand := d.edit == nil || d.edit.making == nil
	var fresh, others []fault
	for _, f := range ref.base.candidates() {
		isMild := (f.atRequest() || f.class == restart) && !f.reorders() && !f.races()
		tooSevere := isCommand && !isMild
		switch {
		case !s.wants(f.class) || f.step <= ref.script.created || tooSevere:
		case usual[subject(f)]:
			others = append(others, f)
		default:
			fresh = append(fresh, f)
		}
	}
	interleave(fresh)
	interleave(others)
	faults := &faultSearch{search: s.search, ref: ref, singles: append(fresh, others...), failed: true} // so it collects no pairs
	if len(faults.singles) > 0 {
		s.calibrate(ref)
	}
	faults.continueSingles(enough)
	faults.survey()
	s.extraFaults += faults.done
	s.cut = s.cut || faults.done < len(faults.singles)
}

func (s *inputSearch) guideSummary() (lines []string) {
	if s.program.IsEmpty() {
		lines = append(lines, "no input was learned from the code: it is not in the test's module, or in a directory that replaces one")
	} else {
		lines = append(lines, fmt.Sprintf("%d edits were learned from the code", len(s.learned)))
	}
	if len(s.discoveries) > 0 {
		const text = "%d inputs reached new code; %d of them were followed up, with %d combinations and %d faults"
		lines = append(lines, fmt.Sprintf(text, len(s.discoveries), s.followed, s.combinations, s.extraFaults))
	}
	return lines
}
