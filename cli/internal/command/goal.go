package command

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const goalForms = "create, delete, condition=TYPE[=STATUS] or jsonpath='{PATH}'[=VALUE]"

// outsideStatus matches the paths that cannot reach an object's status.
var outsideStatus = regexp.MustCompile(`^\$?(\.|\[['"])(metadata|spec|kind|apiVersion)\b`)

// goal is the state that wait's --for requires of an object.
type goal struct {
	created, deleted bool
	checks           []check
	interpret        interpreter // nil for a kind whose status means nothing to Keelson
}

// check is one --for about a condition or a path.
type check struct {
	condition, path string // one of them is empty
	want            string // empty for a path that only has to exist

	differs func(*object) string // returns how an object differs from what is wanted, or ""
}

func parseGoal(conditions []string) (g goal, _ error) {
	if len(conditions) == 0 {
		return g, usagef("want --for with %s", goalForms)
	}
	for _, condition := range conditions {
		form, rest, _ := strings.Cut(condition, "=")
		switch {
		case strings.EqualFold(condition, "create"):
			g.created = true
		case strings.EqualFold(condition, "delete"):
			g.deleted = true
		case form == "condition" && rest != "" && rest == strings.Trim(rest, "="):
			g.checks = append(g.checks, conditionCheck(rest))
		case form == "jsonpath" && rest != "":
			c, err := pathCheck(rest)
			if err != nil {
				return g, usagef("--for=%s: %w", condition, err)
			}
			g.checks = append(g.checks, c)
		default:
			return g, usagef("--for=%s: want %s", condition, goalForms)
		}
	}
	if g.deleted && len(conditions) > 1 {
		return g, usagef("--for=delete cannot be combined with another --for")
	}
	return g, nil
}

// unmet returns why a target has not met the goal, or "".
func (g goal) unmet(t *target) string {
	switch {
	case g.deleted && (t.last == nil || t.last.GetUID() != t.uid):
		return ""
	case g.deleted:
		return stillExists(t.last)
	case t.last == nil:
		return "it does not exist"
	}
	for _, c := range g.checks {
		if difference, _ := g.evaluate(c, t.last); difference != "" {
			return difference
		}
	}
	return ""
}

// missedBy returns an error if an object, which may be nil, can no longer meet the goal.
func (g goal) missedBy(obj *object) error {
	if obj == nil {
		return nil
	}
	for _, c := range g.checks {
		if difference, final := g.evaluate(c, obj); difference != "" && final != "" {
			return fmt.Errorf("%s; %s", printable(final), difference)
		}
	}
	return nil
}

// evaluate returns why an object does not pass a check, and why that cannot change. Either may be empty.
func (g goal) evaluate(c check, obj *object) (difference, final string) {
	if g.interpret == nil || outsideStatus.MatchString(c.path) {
		return c.differs(obj), ""
	}
	obj = obj.DeepCopy()
	outdated, final := g.interpret(obj, c)
	return cmp.Or(printable(outdated), c.differs(obj)), final
}

func stillExists(obj *object) string {
	if name := stoppingAgent(obj); name != "" {
		return "it still exists, until the agent " + name + " has stopped it or is lost"
	}
	if finalizers := obj.GetFinalizers(); len(finalizers) > 0 {
		return fmt.Sprintf("it still exists, with the finalizers %q", finalizers)
	}
	return "it still exists"
}

// conditionCheck takes TYPE or TYPE=STATUS. As in kubectl, case is ignored, and so is a condition about an earlier generation.
func conditionCheck(text string) check {
	name, want, hasStatus := strings.Cut(text, "=")
	if !hasStatus {
		want = "True"
	}
	return check{condition: name, want: want, differs: func(obj *object) string {
		field, _, _ := unstructured.NestedFieldNoCopy(obj.Object, "status", "conditions")
		conditions, _ := field.([]any)
		var others []string
		for _, item := range conditions {
			condition, _ := item.(map[string]any)
			if typ := formatValue(condition["type"]); !strings.EqualFold(typ, name) {
				others = append(others, typ)
				continue
			}
			if status := formatValue(condition["status"]); !strings.EqualFold(status, want) {
				difference := fmt.Sprintf("the condition %s is %q, not %q", name, status, want)
				if message, _ := condition["message"].(string); message != "" {
					difference += ": " + printable(message)
				}
				return difference
			}
			observed, known := condition["observedGeneration"].(int64)
			if !known {
				observed, known, _ = unstructured.NestedInt64(obj.Object, "status", "observedGeneration")
			}
			if known && observed < obj.GetGeneration() {
				return fmt.Sprintf("the condition %s is about generation %d, not %d", name, observed, obj.GetGeneration())
			}
			return ""
		}
		if len(others) == 0 {
			return "it has no conditions"
		}
		return fmt.Sprintf("it has no condition %s, only %q", name, others)
	}}
}

// pathCheck takes {PATH}=VALUE, or {PATH} for a field that only has to exist. The braces are optional.
func pathCheck(text string) (check, error) {
	expression, want, hasValue := cutUnnested(text, '=')
	want = strings.Trim(want, `'"`)
	if hasValue && (want == "" || want[0] == '=') {
		return check{}, fmt.Errorf("want %s=VALUE", expression)
	}
	inner := strings.Trim(expression, `'"`)
	if strings.HasPrefix(inner, "{") && strings.HasSuffix(inner, "}") {
		inner = inner[1 : len(inner)-1]
	}
	if inner == "" || strings.ContainsAny(inner, "{}") {
		return check{}, fmt.Errorf("%q: want one path, such as {.status.phase}", expression)
	}
	if !strings.ContainsAny(inner[:1], ".$[") {
		inner = "." + inner
	}
	path, err := parsePath(inner)
	return check{path: inner, want: want, differs: func(obj *object) string {
		switch found := path.Find(obj.Object); {
		case len(found) == 0 || (len(found) == 1 && found[0] == nil):
			return inner + " is not set"
		case !hasValue:
			return ""
		case len(found) > 1:
			return fmt.Sprintf("%s has %d values, not one: %s", inner, len(found), printable(formatValue(found)))
		case formatValue(found[0]) != want:
			return fmt.Sprintf("%s is %q, not %q", inner, formatValue(found[0]), want)
		}
		return ""
	}}, err
}
