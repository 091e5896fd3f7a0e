package explore

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/source"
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
	hint     *source.Hint // if its value comes from the code
	base     *edit        // that it is combined with, if any
	works    bool         // creating its result has led to no error or complaint

	// The kinds of requests that making and undoing it cause; nil unless that has worked.
	making, undoing map[string]bool
}

// isOwn reports whether the edit changes or removes a value of the sample, or sets one of the user's.
func (e *edit) isOwn() bool { return (e.After == nil && e.Old != nil) || e.Origin == vary.Given }

// isLearned reports whether the value of the edit, or of one that it is combined with, comes from the code.
func (e *edit) isLearned() bool { return strings.Contains(e.id, learnedMark) }

// context returns the end of a clause that names the edits with which this one is combined.
func (e *edit) context() (text string) {
	for base := e.base; base != nil; base = base.base {
		if base.New == nil {
			text += ", without " + base.field
		} else {
			text += fmt.Sprintf(", with %s: %s", base.field, showValue(base.New))
		}
	}
	return text
}

// creation is the result of creating the samples with one of them varied.
type creation struct {
	quick   stage // at rest
	settled stage // after the time that a wrong state has to heal
	needed  bool  // by later edits
}

// release drops the runs, which take megabytes, unless later edits need them.
func (c *creation) release() {
	if !c.needed {
		*c = creation{}
	}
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

// String returns the name of the transition's step.
func (t transition) String() string {
	if _, target := t.sides(); target.value != nil {
		return fmt.Sprintf("set %s to %s%s", t.field, showValue(target.value), t.context())
	}
	return "remove " + t.field + t.context()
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
	out := s.samples.create(e.sample, at.tree, how+e.context())
	out.clause, out.guessed = clause+e.context(), e.Origin == vary.Guessed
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
	out.clause = t.clause() + t.context()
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
	pauseWords = regexp.MustCompile(`\b(paused?|hibernated?|unmanaged|dry run|freeze|(skip|disable|suspend) reconcil\w+)\b|` +
		`^spec\.(suspend(ed)?|maintenance( mode)?)(\.|$)`)
	bootstrapWords = regexp.MustCompile(`\.(bootstrap|initdb|restore( from)?)(\.|$)|\.initial (password|size|replicas|data\w*)`)
	retentionWords = regexp.MustCompile(`\b(retain|retention policy|keep\b|orphan|preserve|delet|prune|clean|reclaim|owner ref|protect)`)

	wordStart = regexp.MustCompile(`([a-z0-9])([A-Z])`)
)

// words turns "spec.dryRun" into "spec.dry run".
func words(text string) string { return strings.ToLower(wordStart.ReplaceAllString(text, "$1 $2")) }

func (e *edit) mentions(pattern *regexp.Regexp) bool {
	return pattern.MatchString(words(e.Path)) || slices.ContainsFunc([]any{e.Old, e.New}, func(value any) bool {
		text, _ := value.(string)
		return !strings.ContainsAny(text, "/: \n") && pattern.MatchString(words(text)) // the value of an enum, not an image or a file
	})
}

func (e *edit) dependsOnHistory() bool {
	return e.Sticky || e.mentions(pauseWords) || e.mentions(bootstrapWords)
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
