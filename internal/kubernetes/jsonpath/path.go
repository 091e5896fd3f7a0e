package jsonpath

import (
	"cmp"
	"maps"
	"slices"
)

// Path is a parsed JSONPath.
type Path []step

// step maps values to the values within them. It returns false if it does not apply to one of them, and then the whole path finds nothing.
type step func(values []any) ([]any, bool)

// Find returns the values that the path leads to.
func (p Path) Find(v any) []any {
	found, _ := p.from([]any{v})
	return found
}

// Lookup is like Find, and also reports whether the path applies to the value. An index beyond a list does not apply, but an absent field
// does.
func (p Path) Lookup(v any) (found []any, fits bool) { return p.from([]any{v}) }

func (p Path) from(values []any) (_ []any, ok bool) {
	for _, s := range p {
		if values, ok = s(values); !ok {
			return nil, false
		}
	}
	return values, true
}

// everyValue creates a step from a function that appends its results for one value.
func everyValue(add func(out []any, v any) []any) step {
	return func(values []any) (out []any, ok bool) {
		for _, v := range values {
			out = add(out, v)
		}
		return out, true
	}
}

// children returns the items of a list, or the values of an object in the order of their names.
func children(v any) []any {
	object, _ := v.(map[string]any)
	out, _ := v.([]any)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		out = append(out, object[name])
	}
	return out
}

// descend appends a value and the objects and lists in it, the outer ones first. It skips empty ones.
func descend(out []any, v any) []any {
	inner := children(v)
	if len(inner) > 0 {
		out = append(out, v)
	}
	for _, each := range inner {
		out = descend(out, each)
	}
	return out
}

func field(name string) step {
	return everyValue(func(out []any, v any) []any {
		object, _ := v.(map[string]any)
		if each, ok := object[name]; ok {
			return append(out, each)
		}
		return out
	})
}

func constant(value any) step {
	return everyValue(func(out []any, _ any) []any { return append(out, value) })
}

func union(steps []step) step {
	return func(values []any) (out []any, ok bool) {
		for _, s := range steps {
			found, ok := s(values)
			if !ok {
				return nil, false
			}
			out = append(out, found...)
		}
		return out, true
	}
}

// slice selects the items of lists by position. A negative position counts from the end.
type slice struct {
	from, to, stride int
	single           bool // it has only the item at from
	open             bool // it reaches the end, and to is zero
}

func (s slice) items(values []any) (out []any, ok bool) {
	for _, v := range values {
		list, ok := v.([]any)
		if v == nil {
			continue
		}
		from, to := s.from, s.to
		if from < 0 {
			from += len(list)
		}
		switch {
		case s.single:
			to = from + 1
		case s.open || to < 0:
			to += len(list)
		}
		if ok && from == to { // an empty range ends the search
			break
		}
		outOfRange := from < 0 || from > to || to > len(list)
		if !ok || outOfRange || s.stride < 1 {
			return nil, false
		}
		for chunk := range slices.Chunk(list[from:to], s.stride) {
			out = append(out, chunk[0])
		}
	}
	return out, true
}

// filter selects the items of lists.
type filter struct {
	left, right Path
	operator    string // empty if left only has to exist
}

func (f filter) items(values []any) (out []any, ok bool) {
	for _, v := range values {
		list, ok := v.([]any)
		if !ok {
			return nil, false
		}
		for _, item := range list {
			passes, ok := f.test(item)
			if !ok {
				return nil, false
			}
			if passes {
				out = append(out, item)
			}
		}
	}
	return out, true
}

// test fails unless both sides are single scalars of the same type, or one side is missing.
func (f filter) test(item any) (passes, ok bool) {
	left, ok := f.left.from([]any{item})
	if f.operator == "" || len(left) == 0 {
		return len(left) > 0, ok || f.operator == ""
	}
	right, ok := f.right.from([]any{item})
	if len(left) > 1 || len(right) != 1 {
		return false, ok && len(left) == 1 && len(right) == 0
	}
	var order int
	switch a := left[0].(type) {
	case string:
		order, ok = compareWith(a, right[0])
	case int64:
		order, ok = compareWith(a, right[0])
	case float64:
		order, ok = compareWith(a, right[0])
	case bool:
		b, ok := right[0].(bool)
		return (a == b) == (f.operator == "=="), ok && (f.operator == "==" || f.operator == "!=")
	default:
		return false, false
	}
	switch f.operator {
	case "==", "!=":
		return (order == 0) == (f.operator == "=="), ok
	case "<", ">=":
		return (order < 0) == (f.operator == "<"), ok
	case ">", "<=":
		return (order > 0) == (f.operator == ">"), ok
	}
	return false, false
}

func compareWith[T cmp.Ordered](a T, other any) (order int, sameType bool) {
	b, ok := other.(T)
	return cmp.Compare(a, b), ok
}
