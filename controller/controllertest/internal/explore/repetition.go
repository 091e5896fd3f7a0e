package explore

import (
	"slices"
	"time"
)

const (
	// proofReplays is how many replays must show a new finding before it fails a test that has accepted its findings. A race that is
	// frequent enough to pass them has very probably occurred during the update too.
	proofReplays  = 20
	proofAttempts = 3 * proofReplays // including the replays in which another problem hides the finding
)

// measure replays a finding. It returns false if the finding must not fail the test, because it would do so by chance.
func (s *search) measure(e evidence, f *Finding) (reliable bool) {
	if f.standing == excused || s.cfg.Replays < 0 {
		return true
	}
	reliable = !s.accepted.exists || s.fails() || s.prove(e, f)
	end := s.budget.share(replayShare)
	affordable := func() bool { return s.cfg.Budget <= 0 || time.Now().Add(e.run.took).Before(end) }
	worthReplaying := func() bool { return affordable() || (f.mayBeChance() && f.Replays < 2) }
	for f.Replays < s.cfg.Replays && !s.interrupted() && worthReplaying() {
		again, ok := s.repeat(e, s.budget.end)
		if !ok {
			break
		}
		f.Replays++
		if slices.ContainsFunc(again.problems, func(p problem) bool { return p.signature() == e.problems[0].signature() }) {
			f.Replayed++
		}
	}
	return reliable
}

// mayBeChance reports whether a finding is a difference in a field that no replay has shown. A controller may choose at random, for
// example which pod to delete, but a difference that a fault causes occurs again.
func (f *Finding) mayBeChance() bool {
	return f.Replayed == 0 && len(f.Faults) > 0 && f.Check == checkState && f.shown[0].aspect != ""
}

// prove reports whether a problem that is not accepted occurs in every replay. It may exceed the budget, so that the verdict does not
// depend on the speed of the machine. A finding that cannot be replayed any further stands.
func (s *search) prove(e evidence, f *Finding) bool {
	steady := s.accepted.lacking(e)
	for len(steady) > 0 && f.Replayed < proofReplays && f.Replays < proofAttempts {
		again, ok := s.repeat(e, s.budget.limit)
		if !ok {
			return true
		}
		f.Replays++
		steady = slices.DeleteFunc(steady, func(p problem) bool { return again.refutes(e, p) })
		if slices.ContainsFunc(s.accepted.lacking(again), func(p problem) bool { return slices.ContainsFunc(steady, p.resembles) }) {
			f.Replayed++
		}
	}
	return f.Replayed == proofReplays
}

// refutes reports whether a replay lacks a problem of the original evidence. It cannot tell if another problem has ended it earlier.
func (e evidence) refutes(original evidence, p problem) bool {
	endedEarly := len(e.run.problems) > 0 && (original.run.finished() || len(e.run.steps) < len(original.run.steps))
	return !endedEarly && !slices.ContainsFunc(e.problems, p.resembles)
}

// resembles reports whether two problems have the same symptom.
func (p problem) resembles(q problem) bool { return p.check == q.check && p.subject() == q.subject() }

// repeat replays the evidence once, and returns the result. ok is false if the search cannot finish another run.
func (s *search) repeat(e evidence, deadline time.Time) (again evidence, ok bool) {
	if s.err != nil || s.spinning || passed(deadline) {
		return e, false
	}
	check := e.problems[0].check
	e.run = s.rerun(e.run.trial, deadline)
	if e.run.overdue.Load() {
		return e, false
	}
	e.problems = e.run.problems
	checksUnfinishedRuns := check == checkRBAC || check == checkDeleted
	if e.check != nil && (e.run.finished() || checksUnfinishedRuns) {
		e.problems = slices.DeleteFunc(e.check(e.run), func(p problem) bool { return p.check != check })
	}
	return e, true
}

// rerun executes a run that does not count against the budget.
func (s *search) rerun(t trial, deadline time.Time) *Run {
	spent := s.budget.spent
	defer func() { s.budget.spent = spent }()
	t.deadline = deadline
	return s.execute(t)
}
