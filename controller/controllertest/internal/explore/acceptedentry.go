package explore

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// The syntax of an entry of the file of accepted findings.
const (
	causeMark    = " after "
	classMark    = " and "
	removalMark  = "removal of "
	editMark     = "edit of "
	anyFault     = "any fault" // the cause of a symptom that does not always replay
	nameMark     = "<name>"    // stands for the name of a sample
	variesMark   = "varies"    // in place of a check: the value of a field differs between fault-free runs
	unstableMark = "unstable"  // likewise: an object or a field exists in only some of them
)

// entryIn returns the entry in a line of the file, or an empty string for a comment.
func entryIn(line string) string {
	entry, _, _ := strings.Cut(line, "#")
	return strings.Join(strings.Fields(entry), " ")
}

// entryOf returns the entry for a symptom, such as "state Secret data.key", and its cause, which may be empty.
func entryOf(symptom, cause string) string {
	if cause != "" {
		symptom += causeMark + cause
	}
	return entryIn(strings.ReplaceAll(symptom, "#", ""))
}

// splitEntry is the inverse of entryOf.
func splitEntry(entry string) (symptom, cause string) {
	i := strings.LastIndex(entry, causeMark)
	if i < 0 {
		return entry, ""
	}
	cause = entry[i+len(causeMark):]
	if !isFaults(cause) && !isEdit(cause) && !slices.Contains(inputClasses(), cause) { // it is part of an assertion's message
		return entry, ""
	}
	return entry[:i], cause
}

func isFaults(cause string) bool {
	first, _, _ := strings.Cut(cause, classMark)
	return cause == anyFault || slices.Contains(classes(), first)
}

func isEdit(cause string) bool {
	return strings.HasPrefix(cause, removalMark) || strings.HasPrefix(cause, editMark)
}

// isMask reports whether an entry names something that the update could not compare, instead of a finding.
func isMask(entry string) bool {
	return strings.HasPrefix(entry, variesMark+" ") || strings.HasPrefix(entry, unstableMark+" ")
}

// implies reports whether accepting one entry accepts another.
func implies(entry, other string) bool {
	symptom, cause := splitEntry(entry)
	otherSymptom, otherCause := splitEntry(other)
	switch {
	case symptom != otherSymptom:
		return false
	case isFaults(cause) && isFaults(otherCause): // which pairs are tried depends on the timing of earlier runs
		return cause == otherCause || cause == anyFault || strings.Contains(otherCause, classMark)
	}
	return cause == otherCause || cause == ""
}

// blockOf is equal for the entries that share a comment: those of one check, kind and field.
func blockOf(entry string) string {
	if symptom, cause := splitEntry(entry); isFaults(cause) {
		return entryOf(symptom, anyFault)
	}
	return entry
}

// entries returns the lines that accept the evidence. They contain nothing that depends on the machine, a value or an occurrence.
func (e evidence) entries(withCause bool) []string {
	var out []string
	for _, p := range e.leading() {
		out = append(out, e.entry(e.run.anonymous(p), withCause))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// leading returns the problems that need an entry. The others follow from them.
func (e evidence) leading() []problem {
	var out []problem
	kinds := map[string]bool{}
	for i, p := range e.problems {
		isDifference := p.check == checkState || p.check == checkHistory
		isRedundant := i > 0 && isDifference && (kinds[kindIn(p.object)] || p.isRecord())
		if p.check != e.problems[0].check || isRedundant {
			continue
		}
		kinds[kindIn(p.object)] = true
		out = append(out, p)
	}
	return out
}

func (e evidence) entry(p problem, withCause bool) string {
	symptom := p.check + " " + p.subject()
	if e.topic == topicRepeated {
		symptom += " at every reconcile"
	}
	if !withCause || p.check == checkRBAC {
		return entryOf(symptom, "")
	}
	return entryOf(symptom, e.cause())
}

// metadataKey splits the path of a label or an annotation after the prefix of its key.
var metadataKey = regexp.MustCompile(`^(.*?metadata\.(?:annotations|labels)\.(?:.*/)?)(.*)`)

// anonymous replaces the names of the test's objects in the key of a label or an annotation.
func (r *Run) anonymous(p problem) problem {
	parts := metadataKey.FindStringSubmatch(p.aspect)
	if parts == nil {
		return p
	}
	var names []string
	for _, b := range r.births {
		if b.actor == byTest && b.name != "" {
			names = append(names, regexp.QuoteMeta(b.name))
		}
	}
	if len(names) > 0 {
		slices.SortFunc(names, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
		words := regexp.MustCompile(`(\b|_)(?:` + strings.Join(names, "|") + `)(\b|_)`)
		p.aspect = parts[1] + words.ReplaceAllString(parts[2], "${1}"+nameMark+"${2}")
	}
	return p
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

// subject returns the subject of a problem, for an entry.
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
	_, cause := splitEntry(entry)
	switch {
	case cause == anyFault || isMask(entry) || strings.HasPrefix(entry, checkRBAC+" "): // it may come from any run
		return len(s.cfg.Only) == 0
	case isEdit(cause):
		cause = classEdit
	}
	known := slices.Concat(classes(), inputClasses())
	return !slices.ContainsFunc(strings.Split(cause, classMark), func(class string) bool {
		return slices.Contains(known, class) && !s.wants(class)
	})
}
