package crd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
)

// maxMessageBytes limits the result of a messageExpression.
const maxMessageBytes = 5 << 10

// ruleWalk is one evaluation of all CEL rules for a value.
type ruleWalk struct {
	base    *field.Path // of the value
	ratchet bool        // a rule that an unchanged value fails gives a warning instead of an error

	exact       bool // the fast path, which overestimates costs, is off
	onlyChanges bool // the rules whose failure would be ratcheted are skipped

	budget   int64 // negative once evaluation has stopped
	errs     field.ErrorList
	warnings []string
}

// correlation is the current value, or the closest enclosing one, whose previous value is known.
type correlation struct {
	node   *node // nil if there is none
	v, old any
}

func (c correlation) unchanged() bool { return c.node != nil && unchanged(c.node, c.v, c.old) }

// validate evaluates the rules for an object; old is nil on create.
func (t *ruleTree) validate(object, old map[string]any) field.ErrorList {
	if old == nil {
		return t.run(ruleWalk{}, object, nil).errs
	}
	return t.run(ruleWalk{ratchet: true}, object, old).errs
}

// ratcheted returns the failures that validate ignores for an update.
func (t *ruleTree) ratcheted(object, old map[string]any) []string {
	return t.run(ruleWalk{ratchet: true}, object, old).warnings
}

// run evaluates the rules with w's options.
func (t *ruleTree) run(w ruleWalk, v, old any) ruleWalk {
	w.budget = expr.ValueBudget
	done := w
	done.value(t, newTrail(), v, old, old != nil, correlation{})
	if done.budget < 0 && !w.exact {
		w.exact = true
		return t.run(w, v, old)
	}

	// An object may have been stored above the cost limits, by an earlier release or under other rules. It must stay usable.
	mayBeExcused := done.budget < 0 && w.ratchet && !w.onlyChanges
	if mayBeExcused && t.run(ruleWalk{exact: true}, old, nil).budget < 0 {
		w.onlyChanges = true
		return t.run(w, v, old)
	}
	return done
}

// value evaluates the rules for a value and those in it. Known means that old is its previous value.
func (w *ruleWalk) value(t *ruleTree, at trail, v, old any, known bool, around correlation) {
	if t == nil || v == nil || w.budget < 0 {
		return
	}
	if known {
		around = correlation{t.node, v, old}
	}
	if len(t.rules) > 0 {
		w.level(t, at, v, old, around)
	}
	switch v := v.(type) {
	case map[string]any:
		before, _ := old.(map[string]any)
		for _, name := range t.node.namesIn(v) {
			c := t.properties[name]
			if c == nil {
				c = t.additional
			}
			if c == nil {
				continue
			}
			if was, had := before[name]; isTypeMeta(at, name) {
				w.value(c, at.field(t.node, name), v[name], was, false, correlation{})
			} else {
				w.value(c, at.field(t.node, name), v[name], was, had, around)
			}
		}
	case []any:
		if t.items == nil {
			return
		}
		before := oldItems(t.node, old)
		for i, each := range v {
			was := before.match(each)
			w.value(t.items, at.index(i), each, was, was != nil, around)
		}
	}
}

// level evaluates the rules of one schema. Its errors have the wording of kube-apiserver's.
func (w *ruleWalk) level(t *ruleTree, at trail, v, old any, around correlation) {
	fail := func(format string, args ...any) {
		w.errs = append(w.errs, field.Invalid(at.path(w.base), t.node.typ, fmt.Sprintf(format, args...)))
	}
	if errors.Is(t.rules[0].err, errUntyped) {
		fail("rule compiler initialization error: failed to convert to declType for CEL validation rules")
		return
	}

	lookup := func(variable string) any {
		if variable == self {
			return v
		}
		return old
	}

	// Ratcheting excuses an unchanged value, but never from a transition rule: such a rule may demand that the value changes.
	isExcused := w.onlyChanges && around.unchanged()
	for i := range t.rules {
		r := &t.rules[i]
		if isExcused && !r.transition {
			continue
		}

		// A transition rule applies only to a value that has a predecessor, unless it sets optionalOldSelf.
		optional := r.OptionalOldSelf != nil && *r.OptionalOldSelf
		lacksOldSelf := r.transition && old == nil && !optional
		if w.budget < 0 || strings.TrimSpace(r.Rule) == "" || lacksOldSelf {
			continue
		}
		if r.err != nil {
			fail("rule compile error: %v", r.err)
			continue
		}

		// The fast path can only confirm a rule, so anything else falls through to the interpreter. It also overestimates the cost: if that
		// exhausts the budget, run discards this walk and repeats it without the fast path.
		if !w.exact {
			holds, cost := r.program.Holds(lookup)
			if w.budget -= cost; holds {
				continue
			}
		}

		// optionalOldSelf wraps oldSelf for the rule alone. Its messageExpression gets the plain variables.
		variables := map[string]any{self: celValue(t.view, v)}
		if old != nil && t.transition {
			variables[oldSelf] = celValue(t.view, old)
		}
		given := variables
		if optional {
			given = map[string]any{self: variables[self], oldSelf: expr.Optional(variables[oldSelf])}
		}

		// Either cost limit ends the whole walk, through a negative budget. Any other error fails only this rule.
		ok, cost, err := r.program.Eval(context.Background(), given)
		switch w.budget -= cost; {
		case w.budget < 0:
			fail("validation failed due to running out of cost budget, no further validation rules will be run")
		case errors.Is(err, expr.ErrCost):
			fail("'%s': no further validation rules will be run due to call cost exceeds limit for rule: %v", strings.TrimPrefix(err.Error(), expr.ErrCost.Error()+": "), r.name())
			w.budget = -1
		case err != nil && strings.HasPrefix(err.Error(), "no such overload"):
			fail("'%v': call arguments did not match a supported operator, function or macro signature for rule: %v", err, r.name())
		case err != nil:
			fail("%v evaluating rule: %v", err, r.name())
		case ok != true:
			e := w.broken(t.node, r, at.path(w.base), v, variables)
			ratcheted := w.ratchet && !r.transition && around.unchanged()
			if ratcheted {
				w.warnings = append(w.warnings, e.Error())
			} else {
				w.errs = append(w.errs, e)
			}
		}
	}
}

// name identifies a rule in errors: its message, or else its text.
func (r *compiledRule) name() string { return strings.TrimSpace(cmp.Or(r.Message, r.Rule)) }

// broken is the error for a rule that evaluated to false.
func (w *ruleWalk) broken(n *node, r *compiledRule, at *field.Path, v any, variables map[string]any) *field.Error {
	if path, _, err := schemaPath(n.props, r.FieldPath, true); err == nil && path != nil {
		at = at.Child(path.String())
	}
	detail := r.name()
	if r.Message == "" {
		detail = "failed rule: " + detail
	}
	if r.message != nil {
		out, cost, err := r.message.Eval(context.Background(), variables)
		text, _ := out.(string)
		switch w.budget -= cost; {
		case w.budget < 0:
			return field.Invalid(at, n.typ, "messageExpression evaluation failed due to running out of cost budget, no further validation rules will be run")
		case errors.Is(err, expr.ErrCost):
			w.budget = -1
			return field.Invalid(at, n.typ, fmt.Sprintf("no further validation rules will be run due to call cost exceeds limit for messageExpression: %q", r.MessageExpression))
		}
		if text = strings.TrimSpace(text); text != "" && len(text) <= maxMessageBytes && !strings.Contains(text, "\n") {
			detail = text
		}
	}
	if n.typ == "object" || n.typ == "array" {
		v = field.OmitValueType{}
	}
	reason := ""
	if r.Reason != nil {
		reason = *r.Reason
	}
	switch reason {
	case "FieldValueRequired":
		return field.Required(at, detail)
	case "FieldValueForbidden":
		return field.Forbidden(at, detail)
	case "FieldValueDuplicate":
		return field.Duplicate(at, v)
	}
	return field.Invalid(at, v, detail)
}
