package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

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
)

func inputClasses() []string {
	return []string{classForeground, classNeverReady, classOrder, classNeighbor, className, classEdit}
}

// experiment is a variation of the input, with its runs and checks.
type experiment struct {
	class string
	id    string // for a replay
	try   func()
}

// inputSearch varies the input of a derived scenario, without faults.
type inputSearch struct {
	*search
	ref         *reference // of creating and deleting the samples; it also learns from the experiments
	samples     *samples
	edits       []*edit
	experiments []experiment // those that are selected; Result.Inputs of them are done
	derived     bool         // the experiments are known
	current     string       // the ID of the experiment under way
	usual       *creation    // of the samples as they are

	// Coverage.
	skipped  []string          // fields for which no valid value was found
	effects  map[string]bool   // by field: a value has changed something
	refusals map[string]string // by field: why a value or a change was not accepted
}

func newInputSearch(s *search, ref *reference) *inputSearch {
	s.t.Helper()
	in := &inputSearch{search: s, ref: ref, samples: ref.script.samples, effects: map[string]bool{}, refusals: map[string]string{}}
	in.usual = &creation{quick: stage{ref.base, ref.script.created}}
	names := map[*sample][]string{}
	r := in.try(in.samples.prerequisites(nil, nil).step("validate variations of the samples", func(r *Run) error {
		for _, o := range slices.Backward(in.samples.objects) {
			if o.tier == primary || ref.base.reads(o.apiKind) {
				names[o] = in.derive(r, o)
			}
		}
		return nil
	}), ordinary)
	if in.derived = r.finished(); !in.derived {
		in.report(evidence{run: r, problems: r.problems})
		in.edits = nil
		return in
	}
	slices.SortStableFunc(in.edits, func(a, b *edit) int { return a.rank - b.rank })
	in.add(classForeground, "", in.tryForeground)
	if len(ref.base.readyPods(in.usual.quick.rest())) > 0 {
		in.add(classNeverReady, "", in.tryNeverReady)
	}
	for _, o := range in.samples.objects {
		if o.tier != primary && o.kind != "Namespace" && ref.base.reads(o.apiKind) {
			in.add(classOrder, o.String(), func() { in.tryCreatingLast(o) })
		}
		if o.tier == primary {
			in.add(classNeighbor, o.String(), func() { in.tryNeighbor(o) })
		}
		for i, name := range names[o] {
			in.add(className, fmt.Sprintf("%s#%d", o, i+1), func() { in.tryName(o, name) })
		}
	}
	for _, e := range in.edits {
		in.add(classEdit, e.id, func() { in.tryEdit(e) })
	}
	return in
}

func (s *inputSearch) add(class, target string, try func()) {
	id := strings.TrimSpace(class + " " + target)
	if s.wants(class) && s.inShard(id) || s.cfg.Replay != "" {
		s.experiments = append(s.experiments, experiment{class, id, try})
	}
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
		counts[v.Path]++
		e.id = fmt.Sprintf("%s#%d", strings.ReplaceAll(e.field, ";", ""), counts[v.Path])
		e.from.needed = true
		results[v] = e.to
		s.edits = append(s.edits, e)
	}
	if o.tier != primary {
		return nil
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

// explore continues with the experiments until a time.
func (s *inputSearch) explore(until time.Time) {
	s.t.Helper()
	for s.Inputs < len(s.experiments) && !s.stopped() && !passed(until) {
		s.conduct(s.experiments[s.Inputs])
		if !passed(s.budget.end) {
			s.Inputs++
		}
		s.progress("inputs", s.Inputs, len(s.experiments))
	}
}

func (s *inputSearch) complete() bool { return s.derived && s.Inputs == len(s.experiments) }

func (s *inputSearch) conduct(e experiment) {
	s.t.Helper()
	s.current = e.id
	e.try()
}

// replay conducts one experiment. It reports whether there is one with that ID.
func (s *inputSearch) replay(id string) bool {
	s.t.Helper()
	i := slices.IndexFunc(s.experiments, func(e experiment) bool { return e.id == id })
	if i >= 0 {
		s.conduct(s.experiments[i])
	}
	return i >= 0
}

// try makes a run of the current experiment.
func (s *inputSearch) try(script *script, mode mode) *Run {
	s.t.Helper()
	r := s.run(trial{
		plan: plan{seed: s.cfg.Seed, experiment: s.current}, ref: s.ref, script: script, mode: mode, deadline: s.budget.end,
		logging: s.cfg.Replay != "" && s.current != "" && mode == ordinary,
	})
	s.ref.learnWriters(r)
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
	return r.finished()
}

func (s *inputSearch) summary() []string {
	tried := map[string]int{}
	for _, e := range s.experiments[:s.Inputs] {
		tried[e.class]++
	}
	lines := []string{fmt.Sprintf("%d of %d inputs%s", s.Inputs, len(s.experiments), countsByClass(inputClasses(), tried))}
	if complaint := s.usual.quick.complaint(false); troubleWords.MatchString(complaint) || strings.HasPrefix(complaint, "Ready=") {
		lines = append(lines, "the samples may not work as they are: "+shorten(complaint, 200))
	}
	idle := slices.DeleteFunc(slices.Sorted(maps.Keys(s.effects)), func(field string) bool {
		for other, effect := range s.effects {
			if effect && within(other, field) {
				return true
			}
		}
		return s.refusals[field] != ""
	})
	lines = appendList(lines, "fields without a visible effect", idle)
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
