package explore

import (
	"regexp"
	"slices"
	"strings"
)

// The syntax of an entry of the file of accepted findings.
const (
	causeMark   = " after "
	classMark   = " and "
	removalMark = "removal of "
	editMark    = "edit of "
)

// entryIn returns the entry in a line of the file, or an empty string for a comment.
func entryIn(line string) string {
	entry, _, _ := strings.Cut(line, "#")
	return strings.Join(strings.Fields(entry), " ")
}

// entries returns the lines that accept the evidence. They have nothing that depends on the machine, a value or an occurrence.
func (e evidence) entries(withCause bool) []string {
	var out []string
	first := e.problems[0]
	kinds := map[string]bool{}
	for i, p := range e.problems {
		isDifference := p.check == checkState || p.check == checkHistory
		if p.check != first.check || i > 0 && isDifference && (kinds[kindIn(p.object)] || p.isRecord()) { // it follows from the others
			continue
		}
		kinds[kindIn(p.object)] = true
		entry := p.check + " " + p.subject()
		if e.topic == topicRepeated {
			entry += " at every reconcile"
		}
		if cause := e.cause(); withCause && cause != "" && p.check != checkRBAC {
			entry += causeMark + cause
		}
		out = append(out, entryIn(strings.ReplaceAll(entry, "#", "")))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// cause names the classes of the faults, or the variation of the input. It does not name a sample, so that an entry stays valid when
// samples are added or renamed.
func (e evidence) cause() string {
	var names []string
	for _, f := range e.faults() {
		names = append(names, f.class)
	}
	if len(names) > 0 {
		return strings.Join(names, classMark)
	}
	id, _, _ := strings.Cut(e.run.plan.experiment, "#")
	class, field, _ := strings.Cut(id, " ")
	field, _, _ = strings.Cut(field, " of ")
	switch {
	case class != classEdit || !e.dependsOnField():
		return class
	case e.topic == topicRemoval:
		return removalMark + field
	}
	return editMark + field
}

// dependsOnField reports whether the problem is about a particular input, and not a habit of the controller that any input may show.
func (e evidence) dependsOnField() bool {
	specific := []string{checkHistory, checkErrors, checkRejected, checkUnavailable, checkWrites, checkScenario}
	return slices.Contains(specific, e.problems[0].check) && e.topic != topicRepeated
}

var panicFunction = regexp.MustCompile(`(?m)^  (\w+\.\S+) at `)

// subject says what a problem is about, for an entry.
func (p problem) subject() string {
	switch p.check {
	case checkInvariant:
		return p.object
	case checkScenario:
		return gist(p.text)
	case checkPanic:
		for _, m := range panicFunction.FindAllStringSubmatch(p.text, -1) {
			if !strings.HasPrefix(m[1], "runtime.") {
				return literalNumber.ReplaceAllString(m[1], "")
			}
		}
	case checkErrors:
		return p.object[:max(0, strings.LastIndex(p.object, " "))] // the controller, without the object
	case checkState, checkRBAC:
		return kindIn(p.object) + " " + p.field()
	}
	return kindIn(p.object)
}

var (
	literalNumber = regexp.MustCompile(`\.func\d+(\.\d+)*`) // it changes when another function literal is added
	assertionPart = regexp.MustCompile(`(?m)^\s*(?:Error|Messages):\s+(.*)`)
	quotedValue   = regexp.MustCompile(`"(\\.|[^"])*"`)
	leadingWords  = regexp.MustCompile(`^(\s*[\pL'-]+\b){0,10}`)
)

// gist returns the words with which the message of an assertion begins, up to its first value. Of testify's output it takes the user's
// message, if there is one.
func gist(text string) string {
	if parts := assertionPart.FindAllStringSubmatch(text, -1); parts != nil {
		text = parts[len(parts)-1][1]
	}
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return leadingWords.FindString(quotedValue.ReplaceAllString(line, ""))
}

// selectsEntry reports whether Only and Skip allow the runs in which an entry can occur.
func (s *search) selectsEntry(entry string) bool {
	i := strings.LastIndex(entry, causeMark)
	if i < 0 { // any run may need a permission
		return !strings.HasPrefix(entry, checkRBAC+" ") || len(s.cfg.Only) == 0
	}
	cause := entry[i+len(causeMark):]
	if strings.HasPrefix(cause, removalMark) || strings.HasPrefix(cause, editMark) {
		cause = classEdit
	}
	known := slices.Concat(classes(), inputClasses())
	return !slices.ContainsFunc(strings.Split(cause, classMark), func(class string) bool {
		return slices.Contains(known, class) && !s.wants(class)
	})
}
