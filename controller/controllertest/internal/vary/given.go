package vary

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// given is an entry of Config.Values, with its values as JSON trees.
type given struct {
	steps  []string
	values []any
}

// addGiven adds the edits for Config.Values.
func (g *generator) addGiven(root field) error {
	g.given = map[string]given{}
	for _, path := range keys(g.Values) {
		steps, ok := g.schema.split(root.node, g.sample, "."+path)
		if !ok {
			continue
		}
		values := make([]any, len(g.Values[path]))
		for i, v := range g.Values[path] {
			if err := convert(v, &values[i]); err != nil {
				return fmt.Errorf("%s: the value %v cannot be encoded as JSON: %w", path, v, err)
			}
		}
		g.given[path] = given{steps, values}
	}
	for _, path := range keys(g.given) {
		var set *Edit // the edit that set the field, if the sample lacks it
		for _, v := range g.given[path].values {
			e, err := g.addValue(root.following(set), g.given[path].steps, v)
			if err != nil && !errors.Is(err, errUnchanged) {
				return fmt.Errorf("%s: the value %s is rejected: %w", path, encode(v), err)
			}
			if e != nil && get(e.From, g.given[path].steps...) == nil {
				set = e
			}
		}
	}
	return nil
}

// addValue sets a user's value at steps below f. Ancestors that are absent or disabled get edits of their own first, so that the
// last edit changes nothing but the field.
func (g *generator) addValue(f field, steps []string, v any) (*Edit, error) {
	for ; len(steps) > 0; f, steps = g.child(f, steps[0]), steps[1:] {
		if v != nil && g.value(f) == nil {
			candidates := first(g.candidates(f, nil), maxCandidates)
			var e *Edit
			if f.Additional.values == nil && len(candidates) > 0 && get(candidates[0].value, steps...) == nil {
				e = g.try(f, candidates...)
			}
			if e == nil {
				return g.addWithAncestors(f, steps, v)
			}
			f = f.following(e)
		}
		if gate := g.closedGate(f, g.value(f)); gate != "" && gate != steps[0] && v != nil {
			f = f.following(g.try(g.child(f, gate), candidate{true, Derived}))
		}
	}
	return g.add(f, candidate{v, Given})
}

// addWithAncestors sets a user's value together with the absent ancestor f, which is not valid without it.
func (g *generator) addWithAncestors(f field, steps []string, v any) (e *Edit, err error) {
	for variant := range maxCandidates {
		c, at := candidate{origin: Given}, f
		for i, step := range steps {
			if required, ok := g.minimal(at, variant, step); ok && step != item {
				if gate := g.closedGate(at, required.value); gate != "" {
					required.value = with(required.value, true, gate)
				}
				c.value = with(c.value, required.value, steps[:i]...)
				if required.origin == Guessed {
					c.origin = Guessed
				}
			}
			at = g.child(at, step)
		}
		c.value = with(c.value, v, steps...)
		count := len(g.edits)
		if e, err = g.add(f, c); err == nil {
			if len(g.edits) > count {
				e.Path, e.New = at.path, v
			}
			break
		}
	}
	return e, err
}

// respectsGiven reports whether setting f keeps the fields that are to be left alone, and invents no value where the user gave some.
func (g *generator) respectsGiven(f field, v any) bool {
	to := with(g.from(f), v, f.steps...)
	for _, user := range g.given {
		before, after := collect(g.from(f), user.steps), collect(to, user.steps)
		invented := func(v any) bool { return !contains(before, v) && !contains(user.values, v) }
		if (len(user.values) == 0 && !reflect.DeepEqual(before, after)) || slices.ContainsFunc(after, invented) {
			return false
		}
	}
	return true
}
