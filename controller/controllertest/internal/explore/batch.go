package explore

import (
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

const (
	maxBatch       = 6 // edits in one run
	batchSeparator = " + "
)

// batch is a group of independent edits of one sample that are screened in one run.
//
// The run creates the sample with all of them, undoes them one at a time, and reapplies them in the reverse order. It thus reaches each
// input from both sides, and the two states must agree. Changing all fields at once would be cheaper, but a field that the controller
// compares would then hide one that it does not.
type batch []*edit

// batches groups edits, and keeps their order as far as possible.
func (s *inputSearch) batches(edits []*edit) []batch {
	var out []batch
	for _, e := range edits {
		i := slices.IndexFunc(out, func(b batch) bool { return len(b) < maxBatch && s.combines(e) && s.combines(b[0]) && b.admits(e) })
		if i < 0 {
			i, out = len(out), append(out, nil)
		}
		out[i] = append(out[i], e)
	}
	return out
}

// combines reports whether an edit is expected to work in both directions.
func (s *inputSearch) combines(e *edit) bool {
	return !s.isOneWay(e) && !e.dependsOnHistory() && !e.mentions(retentionWords) && e.Origin != vary.Colliding
}

func (b batch) admits(e *edit) bool {
	return !slices.ContainsFunc(b, func(other *edit) bool {
		return other.sample != e.sample || !haveOneStart(other, e) || (other.Origin == vary.Guessed) != (e.Origin == vary.Guessed) ||
			within(e.Path, other.Path) || within(other.Path, e.Path)
	})
}

func haveOneStart(a, b *edit) bool {
	if a.base != nil && b.base != nil {
		return a.base.id == b.base.id
	}
	return a.After == b.After
}

func (b batch) id() string {
	var ids []string
	for _, e := range b {
		ids = append(ids, e.id)
	}
	return classEdit + " " + strings.Join(ids, batchSeparator)
}

// tree returns the sample with the edits from the nth on.
func (b batch) tree(n int) vary.Object {
	out := b[0].From
	for _, e := range b[n:] {
		out = e.ApplyTo(out)
	}
	return out
}

func (s *inputSearch) batchScript(b batch) *script {
	var fields []string
	for _, e := range b {
		fields = append(fields, e.field)
	}
	out := s.samples.create(b[0].sample, b.tree(0), "with several edits")
	out.clause, out.guessed = "these fields are edited: "+strings.Join(fields, ", ")+b[0].context(), b[0].Origin == vary.Guessed
	for i, e := range b {
		out.change(e.sample, b.tree(i+1), transition{e, true}.String())
	}
	for i, e := range slices.Backward(b) {
		out.change(e.sample, b.tree(i), transition{e, false}.String())
	}
	return out.delete()
}

// tryBatch screens a batch, and returns experiments for the edits that it could not decide. If there is a difference, edits that are not
// suspected get one more run together, if retry is true.
func (s *inputSearch) tryBatch(b batch, retry bool) (split []experiment) {
	s.t.Helper()
	from := s.origin(b[0])
	var suspects batch
	if from.reached() {
		r := s.try(s.batchScript(b), ordinary)
		var clean bool
		if suspects, clean = s.screen(b, r, from); clean {
			s.recheck(r)
			if masked := s.masked(b, r); len(masked) > 0 {
				return []experiment{s.editing(masked, retry)}
			}
			return nil
		}
	}
	rest := slices.DeleteFunc(slices.Clone(b), func(e *edit) bool { return slices.Contains(suspects, e) })
	if !retry || len(suspects) == 0 {
		suspects, rest = b, nil
	}
	for _, e := range suspects {
		split = append(split, s.editing(batch{e}, false))
	}
	if len(rest) > 0 {
		split = append(split, s.editing(rest, false))
	}
	return split
}

// screen reports whether the run of a batch shows nothing that tryEdit would look into. Otherwise it returns the likely causes, if it can.
func (s *inputSearch) screen(b batch, r *Run, from stage) (suspects batch, clean bool) {
	n := len(b)
	if !r.finished() {
		if step := len(r.steps) - 1 - r.script.created; step > 0 && step <= 2*n {
			return batch{b[min(step-1, 2*n-step)]}, false
		}
		return nil, false
	}
	// The stages i and 2n-i have the edits from the ith on.
	agree := func(before, after, other stage, e *edit) bool {
		c := comparison{before: before, after: after, fresh: other, usual: s.usual.quick, path: e.Path}
		_, refused := c.refusal()
		return !refused && len(c.problems()) == 0 && after.complaint(false, from) == "" && len(after.sideEffects(e.Path)) == 0
	}
	var idle batch
	for i, e := range b {
		undone, made := r.stage(i+1), r.stage(2*n-i)
		if !undone.differsFrom(r.stage(i)) {
			idle = append(idle, e)
		}
		other := r.stage(2*n - i - 1)
		if i == n-1 {
			other = from
		}
		// An edit that removes children hides what the others do to them.
		hides := r.stage(i).children() < undone.children()
		if hides || !agree(r.stage(i), undone, other, e) || !agree(r.stage(2*n-i-1), made, r.stage(i), e) {
			suspects = append(suspects, e)
		}
	}
	if len(suspects) == 1 && suspects[0] == b[n-1] { // a change that is never undone shows only when all edits are undone
		suspects = append(slices.DeleteFunc(idle, func(e *edit) bool { return e == b[n-1] }), b[n-1])
	}
	if len(suspects) > 0 {
		return suspects, false
	}
	for _, problems := range byCheck(slices.Concat(r.defects(), r.swallowed())) {
		if !s.absorb(evidence{run: r, problems: problems}) {
			return nil, false
		}
	}
	for i, e := range b {
		e.undoing, e.making = r.stage(i+1).requestKinds(), r.stage(2*n-i).requestKinds()
		e.works = true
		s.effects[e.field] = s.effects[e.field] || !slices.Contains(idle, e)
	}
	return nil, true
}

// masked returns the edits of a clean run whose fields the sample sets and that have had no effect, if a later edit had an effect. The
// later edit was in force at the time, and may have disabled them.
func (s *inputSearch) masked(b batch, r *Run) batch {
	for i := range slices.Backward(b) {
		if r.stage(i + 1).differsFrom(r.stage(i)) {
			return slices.DeleteFunc(slices.Clone(b[:i]), func(e *edit) bool { return !e.isOwn() || s.effects[e.field] })
		}
	}
	return nil
}

// editing returns the experiment for one or more edits.
func (s *inputSearch) editing(b batch, retry bool) experiment {
	return experiment{class: classEdit, id: b.id(), edits: b, try: func() []experiment {
		if len(b) > 1 {
			return s.tryBatch(b, retry)
		}
		s.tryEdit(b[0])
		return nil
	}}
}
