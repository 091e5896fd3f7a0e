package explore

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/source"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// The syntax of the IDs of edits that come from the code. They have the value, so that they stay valid when the code changes.
const (
	learnedMark = "#="
	baseMark    = " & " // between an edit and the one that it is combined with
)

// commandWords match the keys that tell a controller to do something once, or to leave something alone.
var commandWords = regexp.MustCompile(`\b(pause|suspend|skip|ignore|disable|stop|hold|lock|force|restart|trigger|rotat|renew|request|` +
	`reconcil|refresh|reset|retry|sync|adopt|manage|maint|approv|last|(at|now|once|time|timestamp|hash|checksum)\b)`)

// loadProgram reads the code in the working directory, or else that of the test's package: a test may have gone where its assets are.
func loadProgram() *source.Program {
	dir, _ := os.Getwd() // without it, nothing is found
	if program := source.Load(dir); !program.IsEmpty() || dir == startDir {
		return program
	}
	return source.Load(startDir)
}

// learn adds the edits of a sample that set the values that the code looks for.
func (s *inputSearch) learn(r *Run, o *sample, schema *vary.Schema, cfg vary.Config) {
	var hints []vary.Hint
	for _, h := range s.hints {
		hints = append(hints, vary.Hint{Map: h.Map, Key: h.Key, Path: h.Path, Value: h.Value, Origin: originOf(h)})
	}
	learned, err := vary.Learn(o.tree, schema, cfg, hints)
	if err != nil {
		r.Misuse(fmt.Errorf("Operator.Values for %s: %w", o, err))
	}
	for _, l := range learned {
		h := s.hints[l.Hint]
		l.Sticky = l.Sticky || h.Written || commandWords.MatchString(words(h.Key[strings.Index(h.Key, "/")+1:]))
		e := &edit{Edit: l.Edit, sample: o, field: s.fieldName(o, l.Path), hint: &h, from: s.usual, to: &creation{}}
		e.id = s.fieldName(o, l.Field) + learnedMark + encode(h.Value)
		s.learned = append(s.learned, e)
	}
}

// originOf returns how far a hint can be trusted. A field may merely share its name with the one that the code compares.
func originOf(h source.Hint) vary.Origin {
	if h.Guessed || h.Map == "" {
		return vary.Guessed
	}
	return vary.Derived
}

// learnedExperiments returns the experiments with the values that the code looks for. Each has one input, so that new code can be
// attributed to it.
func (s *inputSearch) learnedExperiments() []experiment {
	var keys, values, children []experiment
	for _, e := range s.learned {
		isKnown := slices.ContainsFunc(s.edits, func(other *edit) bool {
			return other.sample == e.sample && other.Path == e.Path && encode(other.New) == encode(e.New)
		})
		switch {
		case !s.selects(classEdit, batch{e}.id()) || (isKnown && s.cfg.Replay == ""):
		case e.hint.Map == "":
			values = append(values, s.editing(batch{e}, false))
		default:
			keys = append(keys, s.editing(batch{e}, false))
		}
	}
	for _, h := range s.hints {
		if m := (childMark{Hint: h}); h.Map != "" && s.selects(classChildren, m.id()) {
			children = append(children, experiment{class: classChildren, id: m.id(), try: func() []experiment {
				s.tryMarking(m)
				return nil
			}})
		}
	}
	return inTurns(keys, values, children)
}

// find returns the edit with an ID, or nil.
func (s *inputSearch) find(id string) *edit {
	id, baseID, isCombined := strings.Cut(id, baseMark)
	all := slices.Concat(s.edits, s.learned)
	i := slices.IndexFunc(all, func(e *edit) bool { return e.id == id })
	if i < 0 {
		return nil
	}
	if !isCombined {
		return all[i]
	}
	if base := s.find(baseID); base != nil && base.admits(all[i]) {
		return all[i].on(base)
	}
	return nil
}

// childMark is an annotation or a label that another client puts on everything but the primary samples.
type childMark struct{ source.Hint }

func (m childMark) id() string {
	return fmt.Sprintf("%s %s %s=%v", classChildren, m.Map, m.Key, m.Value)
}

func (m childMark) String() string {
	return fmt.Sprintf("the %s %s=%v", strings.TrimSuffix(m.Map, "s"), m.Key, m.Value)
}

// isOn reports whether an object has the key, even with an empty value.
func (m childMark) isOn(obj kind.Instance) bool {
	values := obj.GetAnnotations()
	if m.Map == "labels" {
		values = obj.GetLabels()
	}
	_, found := values[m.Key]
	return found
}

// mark adds a step that sets a mark where its key is missing. The controller restarts, because it may not watch those objects.
func (s *script) mark(m childMark) *script {
	return s.step(fmt.Sprintf("add %s to the other objects, and restart the controller", m), func(r *Run) error {
		snap := r.snapshot()
		for _, node := range snap.nodes {
			snap.objects = append(snap.objects, &object{id: id{kind: "Node", name: node.Name}, apiKind: kind.Node.Kind(), api: node})
		}
		r.mu.Lock()
		r.marked = slices.DeleteFunc(snap.objects, func(o *object) bool {
			isOther := slices.ContainsFunc(s.samples.of(supporting, referenced), func(other *sample) bool { return other.id == o.id })
			isChild := r.creator(o.uid) == byProcess || r.isServer(o.uid) || o.uid == ""
			return o.api == nil || (!isOther && !isChild) || m.isOn(o.api)
		})
		r.mu.Unlock()
		r.patchMarked(m, m.Value)
		return nil
	})
}

func (s *script) unmark(m childMark) *script {
	return s.step("remove it, and restart the controller", func(r *Run) error {
		r.patchMarked(m, nil)
		return nil
	})
}

func (r *Run) patchMarked(m childMark, value any) {
	patch := fmt.Appendf(nil, `{"metadata":{%q:{%q:%s}}}`, m.Map, m.Key, encode(value))
	for _, o := range r.marked {
		// The object may be gone, or a webhook may protect it.
		_, _ = r.clientFor(authn.System("annotator")).Do(r.ctx, &client.Request{
			Verb: client.Patch, Kind: o.apiKind, Namespace: o.namespace, Name: o.name, PatchType: types.MergePatchType, PatchData: patch,
		})
	}
	r.sleep(r.cfg.Quiet / 8)
	r.restart()
}

// tryMarking checks that the controller survives a mark, and works again without it. The intended effect of the mark is not known.
func (s *inputSearch) tryMarking(m childMark) {
	s.t.Helper()
	script := s.samples.create(nil, nil, "").mark(m).unmark(m).delete()
	script.clause = "its children or other objects have " + m.String()
	r := s.try(script, ordinary)
	if !s.survives(r, originOf(m.Hint)) {
		return
	}
	if r.stage(1).failure() == "" {
		s.marks = append(s.marks, m)
	}
	s.confirm(r, "", func(r *Run) []problem {
		stuck := slices.DeleteFunc(r.leftovers(), func(p problem) bool { return p.check != checkFinalizer })
		return r.reportable(append(stuck, r.stage(2).failures(anyError)...))
	})
}
