package explore

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// runtimePanic matches the messages of the panics that no controller causes on purpose.
var runtimePanic = regexp.MustCompile(`runtime error|nil map|interface conversion`)

// tryEdit checks that the edited sample works, and that making and undoing the edit ends like creating the result.
func (s *inputSearch) tryEdit(e *edit) {
	s.t.Helper()
	making, undoing := transition{e, false}, transition{e, true}
	if !s.origin(e).reached() {
		s.excuse(e.field, "the edit that it builds on did not come to rest")
		return
	}
	r := s.try(s.roundTrip(e), ordinary)
	e.to.quick = r.stage(0)
	defer e.to.release()
	if !s.judgeCreation(e, r) {
		return
	}
	if r.finished() && r.isGuessed() {
		if problems := r.swallowed(); len(problems) > 0 && !s.hasOccurred(evidence{run: r, problems: problems}.entries(false)) {
			s.excuse(e.field, "a generated value may be invalid (see Operator.Values): "+results(problems)[0])
		}
	}
	if e.dependsOnHistory() {
		s.refusals[e.field] = "by its name or description, a change need not be applied"
		if s.hostsPods(e.sample) {
			s.refusals[e.field] = "pods stay on their Node when it changes"
		}
		if s.hostsPods(e.sample) || e.isLearned() || e.base != nil {
			e.works = s.survives(r, e.Origin) && e.works && (s.isOneWay(e) || r.stage(2).failure() == "")
		}
		return
	}
	oneWay := s.isOneWay(e)
	if !oneWay && s.judgeTransition(undoing, r.stage(0), r.stage(1)) {
		e.undoing = r.stage(1).requestKinds()
		s.judgeMaking(e, r.stage(1), r.stage(2))
	} else if !oneWay || e.New != nil {
		forward := s.try(s.scriptOf(making), ordinary)
		s.judgeMaking(e, forward.stage(0), forward.stage(1))
	}
	isApplied := e.making != nil && (oneWay || e.undoing != nil)
	if isApplied && s.completes(r) {
		s.confirm(r, "", func(r *Run) []problem {
			return slices.DeleteFunc(r.defects(), func(p problem) bool {
				return (p.check == checkOrphaned || p.check == checkFinalizer) && e.mentions(retentionWords)
			})
		})
		s.recheck(r)
	} else if r.finished() {
		s.checkRejections(r)
	}
}

// panicsOnPurpose reports whether a run may have ended because a value that was guessed is nonsense.
func panicsOnPurpose(r *Run, origin vary.Origin) bool {
	panicked := len(r.problems) > 0 && r.problems[0].check == checkPanic
	return panicked && origin == vary.Guessed && !runtimePanic.MatchString(r.problems[0].text)
}

// survives is like completes for an input that may be guessed.
func (s *inputSearch) survives(r *Run, origin vary.Origin) bool {
	s.t.Helper()
	return !panicsOnPurpose(r, origin) && s.completes(r)
}

// origin returns the result of creating the sample that an edit starts from.
func (s *inputSearch) origin(e *edit) stage {
	s.t.Helper()
	if original, _ := (transition{e, false}).sides(); e.from.quick.run == nil { // the earlier edit was in a batch, or in another shard
		e.from.quick = s.try(s.start(e, original), ordinary).stage(0)
	}
	return e.from.quick
}

func (s *inputSearch) judgeMaking(e *edit, before, after stage) {
	s.t.Helper()
	if s.judgeTransition(transition{e, false}, before, after) {
		e.making = after.requestKinds()
	}
}

// judgeCreation checks the step that creates the edited sample, and reports whether it has come to rest.
func (s *inputSearch) judgeCreation(e *edit, r *Run) bool {
	s.t.Helper()
	created := r.stage(0)
	if !created.reached() {
		if panicsOnPurpose(r, e.Origin) {
			s.refusals[e.field] = r.problems[0].text
		} else {
			s.completes(r)
		}
		return false
	}
	s.effects[e.field] = s.effects[e.field] || created.differsFrom(e.from.quick)
	refusal := created.complaint(false, e.from.quick)
	e.works = created.failure() == "" && (refusal == "" || e.dependsOnHistory())
	// Some errors only mean that the value needs another field, another object or another CRD.
	check := func(r *Run) []problem {
		return r.stage(0).failures(func(err error) bool {
			incomplete := strings.Contains(err.Error(), "Required value") || e.New == nil
			_, isSwitch := e.New.(bool)
			return e.Origin == vary.Given || (isRejection(err) && !incomplete && (e.Origin == vary.Colliding || isSwitch))
		})
	}
	if refusal == "" && len(e.from.quick.rest().failing) == 0 && len(check(r)) > 0 {
		_, edited := transition{e, false}.sides()
		if short := s.try(s.start(e, edited), ordinary); short.finished() {
			s.confirm(short, "value", check)
		}
	} else if refusal = cmp.Or(refusal, created.failure()); refusal != "" {
		s.refusals[e.field] = refusal
	}
	if e.Origin == vary.Colliding && refusal == "" && r.finished() {
		s.confirm(r, "", func(r *Run) []problem { return r.stage(0).emptyServices(e.from.quick) })
	}
	return true
}

// judgeTransition compares the state after a transition with that after creating its result. It reports whether they are the same.
func (s *inputSearch) judgeTransition(t transition, before, after stage) bool {
	s.t.Helper()
	_, target := t.sides()
	if !after.reached() {
		if after.run.rejected != nil {
			s.refusals[t.field] = after.run.rejected.Error()
		} else if len(after.run.problems) > 0 && s.completes(s.try(s.scriptOf(t), ordinary)) {
			s.completes(after.run) // it takes the longer history
		}
		return false
	}
	c := comparison{before: before, after: after, fresh: target.result.quick, usual: s.usual.quick, path: t.Path}
	c.guessed = t.Origin == vary.Guessed && !t.undo
	if refusal, refused := c.refusal(); refused {
		s.excuse(t.field, refusal)
		return false
	}
	topic := topicChange
	if t.removes() {
		topic = topicRemoval
	}
	if len(c.problems()) > 0 {
		return s.verify(c, s.scriptOf(t), s.start(t.edit, target), target.result, topic)
	}
	if t.sample.tier == primary && len(after.sideEffects(t.Path)) > 0 && !t.undo {
		if short := s.try(s.scriptOf(t), ordinary); short.finished() {
			s.confirm(short, "", func(r *Run) []problem { return r.stage(1).sideEffects(t.Path) })
		}
	}
	return true
}

// verify reports the problems of a comparison, unless they heal with time or are values that vary by themselves. It returns true
// in the latter case. The script changed ends with the change, and fresh creates its result.
func (s *inputSearch) verify(c comparison, changed, fresh *script, result *creation, topic string) bool {
	s.t.Helper()
	if s.known(s.historyEvidence(c.after.run, c.problems(), changed.clause, topic)) {
		return false
	}
	if result.settled.run == nil {
		result.settled = s.try(fresh, patient).stage(0)
		other := result.settled.run.trial
		other.variant = 1
		if r := s.run(other); r.finished() && result.settled.reached() {
			s.ref.learnNames(result.settled.run, r)
			s.ref.learnValues(result.settled.run, r)
		}
	}
	suspected := c.problems()
	if len(suspected) == 0 {
		return true
	}
	if !result.settled.reached() {
		s.excuse(s.current, "creating the result did not come to rest")
		return false
	}
	check := func(r *Run, created stage) []problem {
		c.before, c.after, c.fresh = r.stage(0), r.stage(1), created
		if reason, refused := c.refusal(); refused {
			s.excuse(s.current, reason)
			return nil
		}
		return lasting(c.problems(), suspected)
	}
	r := s.try(changed, patient)
	if !s.completes(r) {
		return false
	}
	if problems := check(r, result.settled); len(problems) > 0 {
		e := s.historyEvidence(r, problems, changed.clause, topic)
		e.check = func(r *Run) []problem { // either side may have had the rare result of a race, so both are repeated
			if created := s.rerun(result.settled.run.trial, r.deadline); created.finished() {
				return check(r, created.stage(0))
			}
			return check(r, result.settled)
		}
		s.report(e)
	}
	return false
}

// The topics of findings about edits.
const topicChange, topicRemoval = "change", "removal"

// historyEvidence files the problems of a comparison. That a field cannot be removed is a finding of its own, unless the same experiment
// shows that it cannot be changed at all.
func (s *inputSearch) historyEvidence(r *Run, problems []problem, clause, topic string) evidence {
	e := evidence{run: r, problems: problems, input: clause, topic: topic}
	for _, other := range []string{topicChange, topicRemoval} {
		f := s.found[evidence{problems: problems, topic: other}.signature()]
		isDuplicate := f != nil && s.found[e.signature()] == nil && (f.Replay == r.plan.String() || problems[0].aspect == problems[0].check)
		if isDuplicate {
			s.found[e.signature()] = f
		}
	}
	return e
}
