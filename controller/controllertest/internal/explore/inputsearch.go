package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/source"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// The classes of experiments with the input.
const (
	classForeground = "foreground"
	classNeverReady = "never-ready"
	classOrder      = "order"
	classNeighbor   = "neighbor"
	className       = "name"
	classEdit       = "edit"
	classUnadmitted = "no-webhooks"
	classChildren   = "child-metadata"
)

func inputClasses() []string {
	return []string{classForeground, classNeverReady, classOrder, classNeighbor, className, classEdit, classUnadmitted, classChildren}
}

// experiment is a variation of the input, with its runs and checks.
type experiment struct {
	class string
	id    string // for a replay
	edits batch
	try   func() (instead []experiment) // it returns those for the inputs that it could not decide
}

// size returns the number of inputs that the experiment covers.
func (e experiment) size() int { return max(len(e.edits), 1) }

func sizeOf(experiments []experiment) (n int) {
	for _, e := range experiments {
		n += e.size()
	}
	return n
}

// inputSearch varies the input of a derived scenario, without faults.
type inputSearch struct {
	*search
	guide
	hints       []source.Hint
	learned     []*edit
	ref         *reference // of creating and deleting the samples; it also learns from the experiments
	samples     *samples
	edits       []*edit
	experiments []experiment   // those that are selected and not done, in order
	planned     int            // inputs; Result.Inputs of them are done
	tried       map[string]int // inputs by class
	unadmitted  []unadmitted
	validated   bool      // the experiments are known
	current     string    // the ID of the current experiment
	usual       *creation // of the samples as they are

	// Coverage.
	skipped  []string          // fields for which no valid value was found
	effects  map[string]bool   // by field: a value has changed something
	refusals map[string]string // by field: why a value or a change was not accepted
}

func newInputSearch(s *search, ref *reference) *inputSearch {
	s.t.Helper()
	in := &inputSearch{search: s, ref: ref, samples: ref.script.samples, effects: map[string]bool{}, refusals: map[string]string{}}
	in.tried = map[string]int{}
	in.usual = &creation{quick: stage{ref.base, ref.script.created}}
	s.program = loadProgram()
	in.hints = s.program.Hints()
	in.behaviors = map[string]bool{}
	in.noteBehavior(ref.base)
	names := map[*sample][]string{}
	r := in.try(in.samples.prerequisites(nil, nil).step("validate variations of the samples", func(r *Run) error {
		for _, o := range slices.Backward(in.samples.objects) {
			if o.tier == primary || ref.base.reads(o.apiKind) {
				names[o] = in.derive(r, o)
				if in.wants(classUnadmitted) || in.cfg.Replay != "" {
					in.unadmitted = append(in.unadmitted, in.findUnadmitted(r, o)...)
				}
			}
		}
		return nil
	}), ordinary)
	if in.validated = r.finished(); !in.validated {
		in.report(evidence{run: r, problems: r.problems})
		in.edits, in.learned = nil, nil
		return in
	}
	slices.SortStableFunc(in.edits, func(a, b *edit) int { return a.rank - b.rank })
	in.plan(names)
	return in
}

// plan puts the experiments in order, for a search that may end at any of them. The fields that the samples set come before the others.
// The first sample, the other samples, the other classes and what is learned from the code take turns.
func (s *inputSearch) plan(names map[*sample][]string) {
	var own, absent [][]experiment
	for _, o := range slices.Concat(s.samples.of(primary), s.samples.of(referenced), s.samples.of(supporting)) {
		edits := func(own bool) (out []experiment) {
			selected := slices.DeleteFunc(slices.Clone(s.edits), func(e *edit) bool {
				return e.sample != o || e.isOwn() != own || !s.selects(classEdit, batch{e}.id())
			})
			for _, b := range s.batches(selected) {
				out = append(out, s.editing(b, true))
			}
			return out
		}
		own, absent = append(own, edits(true)), append(absent, edits(false))
	}
	edits := append(inTurns(own[0], inTurns(own[1:]...)), inTurns(absent...)...)
	s.experiments = inTurns(edits, s.otherClasses(names), s.learnedExperiments())
	s.planned = sizeOf(s.experiments)
}

// otherClasses returns the experiments that are not edits.
func (s *inputSearch) otherClasses(names map[*sample][]string) []experiment {
	one := func(class, target string, try func()) []experiment {
		id := strings.TrimSpace(class + " " + target)
		if !s.selects(class, id) {
			return nil
		}
		return []experiment{{class: class, id: id, try: func() []experiment {
			try()
			return nil
		}}}
	}
	var neverReady, order, neighbor, unadmitted []experiment
	var naming [][]experiment
	if len(s.ref.base.readyPods(s.usual.quick.rest())) > 0 {
		neverReady = one(classNeverReady, "", s.tryNeverReady)
	}
	for _, o := range s.samples.objects {
		isDependency := o.tier != primary && o.kind != "Namespace" && s.ref.base.reads(o.apiKind)
		if isDependency && !s.hostsPods(o) {
			order = append(order, one(classOrder, o.String(), func() { s.tryCreatingLast(o) })...)
		}
		if o.tier == primary {
			neighbor = append(neighbor, one(classNeighbor, o.String(), func() { s.tryNeighbor(o) })...)
		}
		var own []experiment
		for i, name := range names[o] {
			own = append(own, one(className, fmt.Sprintf("%s#%d", o, i+1), func() { s.tryName(o, name) })...)
		}
		naming = append(naming, own)
	}
	for _, u := range s.unadmitted {
		unadmitted = append(unadmitted, one(classUnadmitted, u.String(), func() { s.tryUnadmitted(u) })...)
	}
	return inTurns(one(classForeground, "", s.tryForeground), neverReady, unadmitted, order, neighbor, inTurns(naming...))
}

// hostsPods reports whether a sample is a Node in a cluster with pods. They do not move when it changes or joins, so the history matters.
func (s *inputSearch) hostsPods(o *sample) bool {
	return o.kind == "Node" && len(s.ref.base.readyPods(s.usual.quick.rest())) > 0
}

func (s *inputSearch) selects(class, id string) bool {
	return (s.wants(class) && s.inShard(id)) || s.cfg.Replay != ""
}

// inTurns returns the first item of each list, then the second ones, and so on.
func inTurns[T any](lists ...[]T) (out []T) {
	for i, more := 0, true; more; i++ {
		more = false
		for _, list := range lists {
			if i < len(list) {
				out, more = append(out, list[i]), true
			}
		}
	}
	return out
}

// untried returns the fields that the first sample sets, and that have edits left.
func (s *inputSearch) untried() (fields []string) {
	first := s.samples.of(primary)[0]
	for _, experiment := range s.experiments {
		for _, e := range experiment.edits {
			if e.sample == first && e.isOwn() && !e.isLearned() {
				fields = append(fields, e.field)
			}
		}
	}
	slices.Sort(fields)
	return slices.Compact(fields)
}

// excuse notes why a field or an experiment was not judged, unless there is a reason already.
func (s *inputSearch) excuse(what, reason string) {
	s.refusals[what] = cmp.Or(s.refusals[what], reason)
}

// derive adds the edits of a sample that the API server of a run accepts, and returns unusual names that it accepts.
func (s *inputSearch) derive(r *Run, o *sample) []string {
	schema, err := r.schemaOf(o.apiKind)
	if err != nil {
		r.Misuse(fmt.Errorf("the schema of %s: %w", o, err))
	}
	accept := func(tree vary.Object) error {
		r.proceed()
		r.exitIfEnded()
		err := r.createSample(o, tree, true)
		if apierrors.IsAlreadyExists(err) || isWebhookPanic(err) { // validation comes first; a panic is for the experiment to report
			return nil
		}
		return err
	}
	cfg := vary.Config{Values: s.samples.Values, Accept: accept, SelectorKeys: s.selectorKeys(), PresentOnly: !o.isCustom()}
	edits, skipped, err := vary.Edits(o.tree, schema, cfg)
	r.proceed()
	r.exitIfEnded() // the search may have given up this run
	if err != nil {
		r.Misuse(fmt.Errorf("Operator.Values for %s: %w", o, err))
	}
	for _, path := range skipped {
		s.skipped = append(s.skipped, s.fieldName(o, path))
	}
	counts, results := map[string]int{}, map[*vary.Edit]*creation{nil: s.usual}
	for rank, v := range edits {
		e := &edit{Edit: v, sample: o, field: s.fieldName(o, v.Path), rank: rank, from: results[v.After], to: &creation{}}
		e.Sticky = e.Sticky || s.hostsPods(o)
		counts[v.Path]++
		e.id = fmt.Sprintf("%s#%d", strings.ReplaceAll(e.field, ";", ""), counts[v.Path])
		e.from.needed = true
		results[v] = e.to
		s.edits = append(s.edits, e)
	}
	if o.tier != primary {
		return nil
	}
	if len(s.hints) > 0 {
		s.learn(r, o, schema, cfg)
	}
	return vary.Names(o.tree, accept)
}

// fieldName names a field of a sample in reports.
func (s *inputSearch) fieldName(o *sample, path string) string {
	if o.tier == primary && len(s.samples.of(primary)) == 1 {
		return path
	}
	return path + " of " + o.String()
}

// selectorKeys returns the label keys by which the children of the samples select their pods.
func (s *inputSearch) selectorKeys() []string {
	keys := map[string]bool{}
	for _, g := range s.usual.quick.state(s.ref.subjects) {
		for path := range g.fields {
			key, ok := strings.CutPrefix(path, "spec.selector.")
			if ok && g.creator == byProcess && !strings.HasPrefix(key, "matchExpressions") {
				keys[strings.TrimPrefix(key, "matchLabels.")] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(keys))
}

// explore continues with the experiments until it has done enough.
func (s *inputSearch) explore(enough func() bool) {
	s.t.Helper()
	for len(s.experiments) > 0 && !s.stopped() && !enough() {
		e := s.experiments[0]
		instead := s.conductGuided(e)
		if passed(s.budget.end) {
			return
		}
		done := e.size() - sizeOf(instead)
		s.experiments = append(instead, s.experiments[1:]...)
		s.Inputs += done
		s.tried[e.class] += done
		s.progress("inputs", s.Inputs, s.planned)
	}
}

func (s *inputSearch) complete() bool { return s.validated && len(s.experiments) == 0 }

func (s *inputSearch) conduct(e experiment) []experiment {
	s.t.Helper()
	s.current = e.id
	return e.try()
}

// replay conducts one experiment. It reports whether there is one with that ID.
func (s *inputSearch) replay(id string) bool {
	s.t.Helper()
	ids, isEdit := strings.CutPrefix(id, classEdit+" ")
	if !isEdit {
		i := slices.IndexFunc(s.experiments, func(e experiment) bool { return e.id == id })
		if i >= 0 {
			s.conduct(s.experiments[i])
		}
		return i >= 0
	}
	var b batch
	for id := range strings.SplitSeq(ids, batchSeparator) {
		e := s.find(id)
		if e == nil || !b.admits(e) {
			return false
		}
		b = append(b, e)
	}
	s.conduct(s.editing(b, false))
	return true
}

// try executes a run of the current experiment.
func (s *inputSearch) try(script *script, mode mode) *Run {
	s.t.Helper()
	r := s.run(trial{
		plan: plan{seed: s.cfg.Seed, experiment: s.current}, ref: s.ref, script: script, mode: mode, deadline: s.budget.end,
		logging: s.cfg.Replay != "" && s.current != "" && mode == ordinary,
	})
	s.ref.learnWriters(r)
	if strings.Contains(s.current, learnedMark) || strings.HasPrefix(s.current, classChildren) {
		s.noteBehavior(r)
	}
	return r
}

// confirm reports the problems that check finds in a finished run, if they are still there in a run that gives them time to heal.
func (s *inputSearch) confirm(r *Run, topic string, check func(*Run) []problem) {
	s.t.Helper()
	var later *Run
	for _, problems := range byCheck(check(r)) {
		e := evidence{run: r, problems: problems, input: r.clause(), topic: topic, check: check}
		if s.known(e) {
			continue
		}
		// Waiting cannot undo what has happened.
		if !slices.Contains([]string{checkRollout, checkRecreated, checkRegenerated}, problems[0].check) {
			if later == nil {
				later = s.try(r.script, patient)
			}
			if !later.finished() {
				s.excuse(s.current, "a run that waits longer did not complete")
				continue
			}
			e.problems = lasting(problems, check(later))
		}
		s.report(e)
	}
}

// completes reports whether a run has taken all its steps. If a problem has ended it, that becomes a finding.
func (s *inputSearch) completes(r *Run) bool {
	s.t.Helper()
	s.report(evidence{run: r, problems: r.problems, input: r.clause()})
	if r.rejected != nil {
		s.excuse(s.current, r.rejected.Error())
	}
	return r.finished()
}

func (s *inputSearch) summary() []string {
	lines := []string{fmt.Sprintf("%d of %d inputs%s", s.Inputs, s.planned, countsByClass(inputClasses(), s.tried))}
	lines = append(lines, s.guideSummary()...)
	lines = appendList(lines, "fields of the first sample that were not fully tried", s.untried())
	if complaint := s.usual.quick.complaint(false); troubleWords.MatchString(complaint) || strings.HasPrefix(complaint, "Ready=") {
		s.notice("the samples may not work as they are: %s", shorten(complaint, 200))
	}
	idle := slices.DeleteFunc(slices.Sorted(maps.Keys(s.effects)), func(field string) bool {
		for other, effect := range s.effects {
			if effect && within(other, field) {
				return true
			}
		}
		return s.refusals[field] != ""
	})
	title := "fields without a visible effect"
	if len(s.ref.base.ignores) > 0 {
		title += ", apart from what is ignored"
	}
	lines = appendList(lines, title, idle)
	lines = appendList(lines, "fields that were not varied, for lack of a valid value (see Operator.Values)", s.skipped)
	if len(s.refusals) > 0 {
		lines = append(lines, "values and changes that were not judged:")
	}
	byReason := map[string][]string{}
	for _, field := range slices.Sorted(maps.Keys(s.refusals)) {
		reason := shorten(strings.Join(strings.Fields(s.refusals[field]), " "), 200)
		byReason[reason] = append(byReason[reason], field)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		lines = append(lines, "  "+strings.Join(byReason[reason], ", ")+": "+reason)
	}
	return lines
}
