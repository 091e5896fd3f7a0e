package explore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// firstReference prepares the scenario as it is. It tries again after a failure that does not fail the test, which may be a rare race.
func (s *search) firstReference() *reference {
	s.t.Helper()
	const attempts = 5
	for n := 1; ; n++ {
		s.budget.spent = 0
		ref := s.prepare(plan{seed: s.cfg.Seed}, nil)
		isLastAttempt := ref != nil || n == attempts
		if isLastAttempt || s.fails() || s.interrupted() {
			return ref
		}
	}
}

// prepare executes the fault-free runs, reports their problems, and learns a reference. It returns nil if the scenario is too
// broken for comparisons. script is nil for the user's own steps and for the first script of a derived scenario.
func (s *search) prepare(p plan, script *script) *reference {
	s.t.Helper()
	ref := newReference()
	var runs []*Run
	for variant := 2; variant >= 0; variant-- {
		t := trial{plan: p, ref: ref, script: script, variant: variant, logging: variant == 0 && s.cfg.Replay == p.String()}
		if script != nil {
			t.deadline = s.budget.end
		}
		r := s.run(t)
		if !r.finished() {
			s.explainUnfinished(r)
			return nil
		}
		ref.base, ref.script = r, r.script
		// The base run comes last, so that the addresses of its requests have the names that were learned.
		if runs = append(runs, r); len(runs) == 2 {
			ref.learnNames(runs[0], r)
		}
	}
	base := ref.base
	ref.subjects = base.subjects()
	ref.learnWriters(base)
	ref.learnValues(base, runs[:2]...)
	ref.learnOrphans()
	ref.usual = runs

	// This run may fail in other ways, since objects may expire while it waits.
	long := s.run(trial{plan: p, ref: ref, script: script, mode: linger, deadline: s.budget.share(lingerShare)})
	ref.long = long
	if len(long.problems) > 0 && slices.Contains([]string{checkWrites, checkPanic}, long.problems[0].check) {
		s.report(evidence{run: long, problems: long.problems})
		return nil
	}
	check := func(r *Run) []problem { return sorted(append(r.failures(), r.defects()...)) }
	problems := check(base)
	later := long
	if long.inconclusive {
		s.doubts = append(s.doubts, "the run that waits for slow loops was cut short, to save time")
		if len(problems) > 0 {
			later = s.run(trial{plan: p, ref: ref, script: script, mode: patient, deadline: s.budget.end})
		}
	}
	switch {
	case later.finished():
		problems = lasting(problems, check(later))
	case later.inconclusive:
		problems = nil
	}
	if script == nil && base.script != nil && s.offline == nil {
		s.noteOffline(problems)
	}
	ref.offline = s.offline
	problems = slices.DeleteFunc(problems, base.needsApplication)
	s.reportEach(evidence{run: base, problems: problems, check: check})
	s.report(evidence{run: long, problems: long.repeatedNoOps(), check: (*Run).repeatedNoOps})
	s.reportRepeated(long)
	s.recheck(base)
	broken := slices.ContainsFunc(problems, func(p problem) bool { return p.check == checkErrors || p.check == checkFinalizer })
	active := slices.ContainsFunc(base.steps[1:], func(s *step) bool {
		return slices.ContainsFunc(s.requests, func(q *request) bool { return q.changed || q.verb == "" })
	})
	wroteNothing := base.script != nil && !active && !broken && base.firstActiveStep(1) < 0
	if wroteNothing {
		s.err = errors.New("the controller has written nothing for the samples" +
			cmp.Or(base.missingSamples(), ": does it watch their kinds and their namespace?") +
			"\nIf it acts only at certain times, write a scenario that sleeps until then: see controllertest.Explore")
	}
	if broken || s.err != nil {
		return nil
	}
	return ref
}

// explainUnfinished reports why a fault-free run has not completed its steps.
func (s *search) explainUnfinished(r *Run) {
	s.t.Helper()
	switch {
	case s.err != nil:
	case len(r.problems) > 0:
		s.report(evidence{run: r, problems: r.problems})
	case len(r.plan.edits) > 0: // the search can do without these edits
	case r.rejected != nil:
		s.err = fmt.Errorf("a sample is rejected: %w", r.rejected)
	default:
		s.err = fmt.Errorf("the time ran out after %d runs without faults: raise go test -timeout", s.Runs)
	}
}

// calibrate compares runs without faults with the reference. A difference in them is not caused by a fault, and is no longer compared.
func (s *search) calibrate(ref *reference) {
	s.t.Helper()
	const attempts = 4
	for n := 1; !s.stopped(); n++ {
		r := s.run(trial{plan: ref.base.plan, ref: ref, script: ref.script, mode: control, deadline: s.budget.end})
		if len(r.problems) == 0 || s.err != nil {
			return
		}
		if !slices.Contains([]string{checkState, checkOrphaned, checkDeleted}, r.problems[0].check) {
			s.report(evidence{run: r, problems: r.problems})
			return
		}
		if n == attempts {
			s.err = fmt.Errorf("runs without faults keep differing from each other, so no fault can be judged: "+
				"do the runs share state, such as a global variable?\n%s", evidence{run: r, problems: r.problems}.explain())
		}
		ref.learnValues(ref.base, r)
		for _, step := range slices.Concat(ref.base.steps, ref.long.steps) {
			step.expected = nil
		}
	}
}

// learnOrphans records the objects that outlive the objects they were created for, whether or not that is intended.
func (ref *reference) learnOrphans() {
	r := ref.base
	for _, s := range r.steps {
		for _, o := range s.rest.objects {
			if r.orphanedBy(o, s.rest) != "" || r.unresolvableOwner(o, s.rest) != nil {
				ref.orphans[r.nameOf(o.id)] = true
			}
		}
	}
}
