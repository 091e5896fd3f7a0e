package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// edit is a change of one field of a sample.
type edit struct {
	*vary.Edit
	sample   *sample
	id       string
	field    string // its name in reports
	rank     int    // among the edits of its sample
	from, to *creation

	// The kinds of requests that making and undoing it cause; nil unless that has worked.
	making, undoing map[string]bool
}

// creation is what follows from creating the samples with one of them varied.
type creation struct {
	quick   stage // at rest
	settled stage // after the time that a wrong state has to heal
	needed  bool  // by later edits
}

// transition is an edit in one of its two directions.
type transition struct {
	*edit
	undo bool
}

// side is the input before or after a transition.
type side struct {
	tree   vary.Object
	value  any
	result *creation
}

func (t transition) sides() (source, target side) {
	source, target = side{t.From, t.Old, t.from}, side{t.To, t.New, t.to}
	if t.undo {
		return target, source
	}
	return source, target
}

func showValue(value any) string { return shorten(encode(value), 100) }

// String is the name of the transition's step.
func (t transition) String() string {
	if _, target := t.sides(); target.value != nil {
		return fmt.Sprintf("set %s to %s", t.field, showValue(target.value))
	}
	return "remove " + t.field
}

func (t transition) clause() string {
	switch source, target := t.sides(); {
	case target.value == nil:
		return t.field + " is removed"
	case source.value == nil:
		return t.field + " is added"
	case !isScalar(target.value) && t.removes():
		return t.field + " loses an entry"
	case len(encode(source.value)+encode(target.value)) > 60:
		return t.field + " changes"
	default:
		return fmt.Sprintf("%s changes from %s to %s", t.field, encode(source.value), encode(target.value))
	}
}

// start returns a script that creates the samples with one side of an edit.
func (s *inputSearch) start(e *edit, at side) *script {
	how, clause := "without "+e.field, e.field+" is not set"
	if at.value != nil {
		how, clause = fmt.Sprintf("with %s: %s", e.field, showValue(at.value)), e.field+" is "+showValue(at.value)
	}
	out := s.samples.create(e.sample, at.tree, how)
	out.clause, out.guessed = clause, e.Origin == vary.Guessed
	return out
}

func (s *script) take(t transition) *script {
	_, target := t.sides()
	return s.change(t.sample, target.tree, t.String())
}

// scriptOf returns the shortest script with a transition.
func (s *inputSearch) scriptOf(t transition) *script {
	source, _ := t.sides()
	out := s.start(t.edit, source).take(t)
	out.clause = t.clause()
	return out
}

// roundTrip returns a script that creates the edited sample, undoes the edit, makes it again and deletes the sample. If all is well,
// this one run shows it.
func (s *inputSearch) roundTrip(e *edit) *script {
	_, edited := transition{e, false}.sides()
	out := s.start(e, edited)
	if !s.isOneWay(e) {
		out.take(transition{e, true}).take(transition{e, false})
	}
	return out.delete()
}

func (s *inputSearch) isOneWay(e *edit) bool {
	return slices.ContainsFunc(s.samples.OneWay, func(path string) bool { return within(e.Path, path) || within(path, e.Path) })
}

// Fields with these words in their paths or values are meant to make the result depend on the history.
var (
	pauseWords     = regexp.MustCompile(`(?i)paus|suspend|hibernat|unmanaged|managementState|dryRun|maintenance|freeze|skipReconcil`)
	bootstrapWords = regexp.MustCompile(`(?i)bootstrap|initdb|restore|\.initial[^d]`)
	retentionWords = regexp.MustCompile(`(?i)retain|retention|keep|orphan|preserve|delet|prune|clean|reclaim|owner|protect`)
)

func (e *edit) mentions(words *regexp.Regexp) bool {
	old, _ := e.Old.(string)
	now, _ := e.New.(string)
	return words.MatchString(e.Path + " " + old + " " + now)
}

func (e *edit) dependsOnHistory() bool {
	return e.Sticky || e.mentions(pauseWords) || e.mentions(bootstrapWords)
}

// tryEdit checks that the edited sample works, and that making and undoing the edit ends like creating the result.
func (s *inputSearch) tryEdit(e *edit) {
	s.t.Helper()
	making, undoing := transition{e, false}, transition{e, true}
	if original, _ := making.sides(); e.from.quick.run == nil { // another shard has the earlier edit
		e.from.quick = s.try(s.start(e, original), ordinary).stage(0)
	}
	if !e.from.quick.reached() {
		return
	}
	r := s.try(s.roundTrip(e), ordinary)
	e.to.quick = r.stage(0)
	defer func() {
		if !e.to.needed {
			*e.to = creation{} // a run takes megabytes
		}
	}()
	if !s.judgeCreation(e, r) || e.dependsOnHistory() {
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
	if e.making != nil && (oneWay || e.undoing != nil) && s.completes(r) {
		s.confirm(r, "", func(r *Run) []problem {
			return slices.DeleteFunc(r.defects(), func(p problem) bool {
				return (p.check == checkOrphaned || p.check == checkFinalizer) && e.mentions(retentionWords)
			})
		})
		s.recheck(r)
	}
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
		// A value that was guessed may be nonsense, on which a controller may panic on purpose.
		panicked := len(r.problems) > 0 && r.problems[0].check == checkPanic
		if panicked && e.Origin == vary.Guessed && !strings.Contains(r.problems[0].text, "runtime error") {
			s.refusals[e.field] = r.problems[0].text
		} else {
			s.completes(r)
		}
		return false
	}
	s.effects[e.field] = s.effects[e.field] || created.differsFrom(e.from.quick)
	refusal := created.complaint(false, e.from.quick)
	// Some errors say only that the value needs another field, another object or another CRD.
	check := func(r *Run) []problem {
		return r.stage(0).failures(func(err error) bool {
			incomplete := strings.Contains(err.Error(), "Required value") || e.New == nil
			_, isSwitch := e.New.(bool)
			return e.Origin == vary.Given || isRejection(err) && !incomplete && (e.Origin == vary.Colliding || isSwitch)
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
		if refusal != "" && s.refusals[t.field] == "" {
			s.refusals[t.field] = refusal
		}
		return false
	}
	topic := topicChange
	if t.removes() {
		topic = topicRemoval
	}
	if len(c.problems()) > 0 {
		return s.verify(c, s.scriptOf(t), s.start(t.edit, target), target.result, topic)
	}
	if t.sample.tier == primary && len(after.run.digestRollouts(after.step, t.Path)) > 0 && !t.undo {
		if short := s.try(s.scriptOf(t), ordinary); short.finished() {
			s.confirm(short, "", func(r *Run) []problem { return r.digestRollouts(r.stage(1).step, t.Path) })
		}
	}
	return true
}

// removes reports whether the transition removes a field, or an entry of a list or map.
func (t transition) removes() bool {
	size := func(value any) int {
		list, _ := value.([]any)
		entries, _ := value.(map[string]any)
		return len(list) + len(entries)
	}
	source, target := t.sides()
	return target.value == nil || size(target.value) < size(source.value)
}

func isScalar(value any) bool {
	switch value.(type) {
	case nil, []any, map[string]any:
		return false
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
	if len(suspected) == 0 || !result.settled.reached() {
		return len(suspected) == 0
	}
	check := func(r *Run) []problem {
		c.before, c.after, c.fresh = r.stage(0), r.stage(1), result.settled
		if _, refused := c.refusal(); refused {
			return nil
		}
		return lasting(c.problems(), suspected)
	}
	r := s.try(changed, patient)
	if !s.completes(r) {
		return false
	}
	if problems := check(r); len(problems) > 0 {
		e := s.historyEvidence(r, problems, changed.clause, topic)
		e.check = check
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
		if f != nil && s.found[e.signature()] == nil && (f.Replay == r.plan.String() || problems[0].aspect == problems[0].check) {
			s.found[e.signature()] = f
		}
	}
	return e
}
