package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// tryForeground deletes the samples so that their children go first.
func (s *inputSearch) tryForeground() {
	s.t.Helper()
	script := s.samples.create(nil, nil, "").deleteInForeground()
	script.clause = "the deletion is in the foreground"
	if r := s.try(script, ordinary); s.completes(r) {
		s.confirm(r, "", (*Run).defects)
	}
}

var imageField = regexp.MustCompile(`\.image(Name|Tag|\.tag|\.repository)?$|^spec\.version$`)

// tryNeverReady checks that a sample whose pods never become ready can be given another image, and can be deleted.
func (s *inputSearch) tryNeverReady() {
	s.t.Helper()
	script := s.samples.create(nil, nil, "").delete()
	script.clause, script.unready = "pods never become ready", true
	r := s.try(script, ordinary)
	if !s.completes(r) {
		return
	}
	s.confirm(r, "", func(r *Run) []problem { return r.reportable(r.leftovers()) })

	i := slices.IndexFunc(s.edits, func(e *edit) bool { return e.After == nil && imageField.MatchString(e.Path) && isScalar(e.New) })
	if i < 0 {
		return
	}
	change := transition{s.edits[i], false}
	applies := func(r *Run) bool {
		return slices.ContainsFunc(r.steps[r.stage(1).step].writes, func(w *write) bool {
			return w.actor == byProcess && r.creator(w.uid) != byTest
		})
	}
	script = s.scriptOf(change)
	script.clause, script.unready = "pods never become ready, and "+script.clause, true
	if r = s.try(script, ordinary); !s.completes(r) || applies(r) {
		return
	}
	if healthy := s.try(s.scriptOf(change), ordinary); healthy.finished() && applies(healthy) {
		s.confirm(r, classNeverReady, func(r *Run) []problem {
			if applies(r) || r.stage(1).complaint(true, r.stage(0)) != "" {
				return nil
			}
			const text = "the change waits until its pods are ready, so a wrong image can never be corrected"
			return r.reportable([]problem{found(checkHistory, change.sample.String(), text)})
		})
	}
}

// tryCreatingLast checks that the controller notices an object that it needs when that is created after the primary samples.
func (s *inputSearch) tryCreatingLast(o *sample) {
	s.t.Helper()
	script := s.samples.create(o, nil, "")
	script.trees[o] = o.tree
	script.create([]*sample{o}, "").clause = o.String() + " is created last"
	r := s.try(script, ordinary)
	if !s.completes(r) {
		return
	}
	if slices.ContainsFunc(r.stage(0).rest().objects, func(other *object) bool { return other.id == o.id }) {
		s.excuse(s.current, "the controller creates it if it is missing")
		return
	}
	c := comparison{before: r.stage(0), after: r.stage(1), fresh: s.usual.quick, usual: s.usual.quick}
	if reason, refused := c.refusal(); refused {
		s.excuse(s.current, reason)
	} else if len(c.problems()) > 0 {
		s.verify(c, script, s.samples.create(nil, nil, ""), s.usual, classOrder)
	}
}

// tryName checks that a sample works under an unusual name, unless its status explains why not.
func (s *inputSearch) tryName(o *sample, name string) {
	s.t.Helper()
	script := s.samples.create(o, o.renamed(name), "").delete()
	if script.clause = fmt.Sprintf("the name of the %s is %q", o.kind, name); len(name) > longName {
		script.clause, script.longName = fmt.Sprintf("the name of the %s has %d characters", o.kind, len(name)), name
	}
	r := s.try(script, ordinary)
	if !s.completes(r) {
		return
	}
	usual := s.usual.quick
	refusal := func(r *Run) string {
		text := r.stage(0).complaint(true, usual)
		if r.stage(0).children() == usual.children() && !troubleWords.MatchString(text) {
			return "" // that pods are unavailable does not explain why there are none
		}
		return text
	}
	if field := s.fieldName(o, "metadata.name"); refusal(r) != "" {
		s.refusals[field] = cmp.Or(s.refusals[field], script.abbreviate(refusal(r)))
	}
	s.confirm(r, className, func(r *Run) []problem {
		created := r.stage(0)
		stuck := slices.DeleteFunc(r.leftovers(), func(p problem) bool { return p.check != checkFinalizer })
		if refusal(r) != "" {
			return r.reportable(stuck)
		}
		if failures := created.failures(func(err error) bool { return !strings.Contains(err.Error(), "not found") }); len(failures) > 0 {
			return failures
		}
		got, want := len(r.readyPods(created.rest())), len(usual.run.readyPods(usual.rest()))
		if got < want && created.children() == usual.children() {
			const text = "has %d pods instead of %d: does a name or label that a workload derives for its pods become invalid?"
			stuck = append(stuck, found(checkUnavailable, r.nameOf(id{o.kind, o.namespace, name}), text, got, want))
		}
		return r.reportable(stuck)
	})
	s.report(evidence{run: r, problems: r.swallowed(), input: script.clause, check: (*Run).swallowed})
}

// tryNeighbor checks that a second object, whose name begins with that of a sample, does not make the sample lose its children.
func (s *inputSearch) tryNeighbor(o *sample) {
	s.t.Helper()
	neighbor := *o
	neighbor.tree = o.renamed(o.name + "-b")
	script := s.samples.create(nil, nil, "")
	script.trees[&neighbor] = neighbor.tree
	script.create([]*sample{&neighbor}, "").each("delete %s", []*sample{&neighbor}, (*Run).deleteSample)
	script.clause = "there is a second " + o.kind
	// A copy may claim what only one object can have, such as a port, so nothing else is judged.
	check := func(r *Run) []problem {
		var out []problem
		for _, step := range r.steps[min(script.created+1, len(r.steps)):] {
			for _, w := range step.writes {
				b := r.births[w.uid]
				deletesOldChild := w.actor == byProcess && w.verb == client.Delete && b != nil && b.step == script.created
				hitsSample := deletesOldChild && mentions(w.name, o.name)
				if hitsSample && s.ref.long.finished() && s.ref.long.allDeletions(script.created)[r.nameOf(w.id)] == 0 {
					out = append(out, found(checkDeleted, r.nameOf(w.id), "was deleted, although %s has not changed", o))
				}
			}
		}
		return r.reportable(out)
	}
	r := s.try(script, ordinary)
	if r.rejected != nil {
		s.excuse(s.current, r.rejected.Error())
	}
	s.report(evidence{run: r, problems: check(r), input: script.clause, check: check})
}

// longName is the length above which reports abbreviate a generated name.
const longName = 40

// abbreviate shortens the script's long name in a text, to a pattern that Ignore accepts. s may be nil.
func (s *script) abbreviate(text string) string {
	if s == nil || s.longName == "" {
		return text
	}
	return strings.ReplaceAll(text, s.longName, s.longName[:longName/2]+"*")
}
