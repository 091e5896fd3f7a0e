package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The checks, which controllertest.Finding describes.
const (
	checkState       = "state"
	checkDeleted     = "deleted"
	checkOrphaned    = "orphaned"
	checkFinalizer   = "finalizer"
	checkWrites      = "writes"
	checkErrors      = "errors"
	checkOverwritten = "overwritten"
	checkInvariant   = "invariant"
	checkPanic       = "panic"
	checkScenario    = "scenario"
	checkHistory     = "history"
	checkSurplus     = "surplus"
	checkRollout     = "rollout"
	checkRegenerated = "regenerated"
	checkNoOp        = "no-op"
	checkGeneration  = "generation"
	checkRecreated   = "recreated"
	checkReadiness   = "readiness"
	checkUnavailable = "unavailable"
	checkRBAC        = "rbac"
	checkRejected    = "rejected"
	checkMisuse      = "misuse" // not a finding: the search cannot continue
)

func headline(check string) string {
	return map[string]string{
		checkState:       "the state differs",
		checkDeleted:     "an object is deleted by mistake",
		checkOrphaned:    "an object is left behind",
		checkFinalizer:   "a deletion never finishes",
		checkWrites:      "the controller never comes to rest",
		checkErrors:      "a reconcile fails forever",
		checkOverwritten: "another client's change is overwritten",
		checkInvariant:   "an invariant is violated",
		checkPanic:       "the controller panics",
		checkScenario:    "the scenario fails",
		checkHistory:     "a change is not fully applied",
		checkSurplus:     "too many objects are created",
		checkRollout:     "pods are restarted needlessly",
		checkRegenerated: "a generated secret is lost",
		checkNoOp:        "the controller repeats an update that changes nothing",
		checkGeneration:  "observedGeneration is wrong",
		checkRecreated:   "the children of a deleted owner are created again",
		checkReadiness:   "the reported readiness is wrong",
		checkUnavailable: "the application is unavailable",
		checkRBAC:        "the role lacks a permission",
		checkRejected:    "the API server rejects a write",
	}[check]
}

// problem is one thing that is wrong.
type problem struct {
	check  string
	object string
	aspect string // the argument for Ignore; empty if it cannot be ignored, or only with the whole object
	text   string
}

// found returns a problem that is ignored by the name of its check.
func found(check, object, format string, args ...any) problem {
	return problem{check, object, check, fmt.Sprintf(format, args...)}
}

func misuse(text string) problem { return problem{check: checkMisuse, text: text} }

// kindIn returns the kind in a name of nameOf.
func kindIn(name string) string {
	kind, _, _ := strings.Cut(name, " ")
	return kind
}

// invalidField matches the field of a spec that the API server has rejected.
var invalidField = regexp.MustCompile(`is invalid: spec(\.\w+)?`)

// signature is equal for problems that probably have the same cause.
func (p problem) signature() string {
	subject := kindIn(p.object)
	switch p.check {
	case checkInvariant:
		subject = p.object
	case checkNoOp, checkRecreated, checkOverwritten, checkRejected: // controllers tend to treat all children alike
		subject = ""
	case checkPanic: // by its place
		_, subject, _ = strings.Cut(p.text, "\n")
	case checkErrors:
		subject = invalidField.FindString(p.text)
	case checkHistory:
		top, _, _ := strings.Cut(p.aspect, ".")
		return fmt.Sprint(p.check, " ", subject, " ", top, " ", isMetadata(p.aspect))
	}
	return fmt.Sprint(p.check, " ", subject, " ", p.field())
}

// sorted puts the problems that are most likely the cause first.
func sorted(problems []problem) []problem {
	order := []string{checkDeleted, checkFinalizer, checkOrphaned, checkState, checkErrors}
	rank := func(p problem) int {
		switch {
		case p.aspect == "" || p.aspect == p.check:
			return 0
		case within(p.aspect, "status"):
			return 2
		}
		return 1
	}
	slices.SortFunc(problems, func(a, b problem) int {
		return cmp.Or(slices.Index(order, a.check)-slices.Index(order, b.check), strings.Compare(a.check, b.check), rank(a)-rank(b),
			strings.Compare(a.object, b.object), strings.Compare(a.aspect, b.aspect), strings.Compare(a.text, b.text))
	})
	return slices.CompactFunc(problems, problem.same)
}

func (p problem) same(q problem) bool {
	return p.check == q.check && p.object == q.object && p.aspect == q.aspect
}

// lasting returns the problems that are still there later.
func lasting(problems, later []problem) []problem {
	return slices.DeleteFunc(problems, func(p problem) bool { return !slices.ContainsFunc(later, p.same) })
}

// byCheck splits sorted problems into those of each check.
func byCheck(problems []problem) [][]problem {
	var out [][]problem
	for i, p := range problems {
		if i == 0 || p.check != problems[i-1].check {
			out = append(out, nil)
		}
		out[len(out)-1] = append(out[len(out)-1], p)
	}
	return out
}

// reportable sorts problems, and drops those that the scenario ignores or that are not the controller's fault.
func (r *Run) reportable(problems []problem) []problem {
	return slices.DeleteFunc(r.unignored(problems), r.needsApplication)
}

// unignored sorts problems, and drops those that the scenario ignores.
func (r *Run) unignored(problems []problem) []problem {
	ignored := func(p problem) bool { return r.ignored(p.object, p.aspect) || r.ignored(p.object, p.check) }
	return sorted(slices.DeleteFunc(problems, ignored))
}
