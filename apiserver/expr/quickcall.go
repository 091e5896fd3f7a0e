package expr

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/google/cel-go/common/ast"
	"github.com/google/cel-go/common/operators"
	"github.com/google/cel-go/common/overloads"
	"github.com/google/cel-go/common/types"
)

// unary returns the fast path of a function with one argument, or nil.
func unary(name string) func(f *frame, v any) any {
	switch name {
	case operators.NotStrictlyFalse:
		return func(_ *frame, v any) any { return v }
	case operators.LogicalNot:
		return func(_ *frame, v any) any {
			if b, ok := v.(bool); ok {
				return !b
			}
			return nil
		}
	case overloads.Size:
		return func(f *frame, v any) any {
			switch v := v.(type) {
			case string:
				if f.charge(len(v)) {
					return int64(utf8.RuneCountInString(v))
				}
			case []any:
				return int64(len(v))
			case map[string]any:
				return int64(len(v))
			}
			return nil
		}
	}
	return nil
}

type binaryFunc func(f *frame, a, b any) any

// binary returns the fast path of a function with two arguments, or nil. Kind is that of its result.
func (p *planner) binary(name string, left, right ast.Expr, kind types.Kind) binaryFunc {
	switch name {
	case operators.Equals:
		return comparing(func(c int) bool { return c == 0 })
	case operators.NotEquals:
		return comparing(func(c int) bool { return c != 0 })
	case operators.Less:
		return comparing(func(c int) bool { return c < 0 })
	case operators.LessEquals:
		return comparing(func(c int) bool { return c <= 0 })
	case operators.Greater:
		return comparing(func(c int) bool { return c > 0 })
	case operators.GreaterEquals:
		return comparing(func(c int) bool { return c >= 0 })
	case overloads.StartsWith:
		return onStrings(strings.HasPrefix)
	case overloads.EndsWith:
		return onStrings(strings.HasSuffix)
	case overloads.Contains:
		return onStrings(strings.Contains)
	case overloads.Matches:
		if pattern, ok := right.AsLiteral().(types.String); ok {
			return matching(string(pattern))
		}
	case operators.Add:
		if kind == types.IntKind {
			return addInts
		}
		if slices.Contains(p.accumulators, left.AsIdent()) { // for other lists, + may be a union
			return concatenate
		}
	case operators.Index:
		if p.kind(left) != types.StructKind {
			return func(_ *frame, a, b any) any { return typed(kind, index(a, b)) }
		}
	case operators.In:
		if of := p.checked.GetType(right.ID()); of.Kind() == types.ListKind && of.Parameters()[0].Kind() == p.kind(left) {
			return inList
		}
	}
	return nil
}

// compare orders two scalars of the same type.
func compare(f *frame, a, b any) (int, bool) {
	switch a := a.(type) {
	case string:
		if other, ok := b.(string); ok && f.charge(len(a)+len(other)) {
			return strings.Compare(a, other), true
		}
	case int64:
		other, ok := b.(int64)
		return cmp.Compare(a, other), ok
	case bool:
		other, ok := b.(bool)
		switch {
		case a == other:
			return 0, ok
		case a:
			return 1, ok
		}
		return -1, ok
	}
	return 0, false
}

func comparing(holds func(order int) bool) binaryFunc {
	return func(f *frame, a, b any) any {
		if order, ok := compare(f, a, b); ok {
			return holds(order)
		}
		return nil
	}
}

// onStrings charges for the most expensive function: CEL counts a tenth of the string times a quarter of the pattern.
func onStrings(test func(s, argument string) bool) binaryFunc {
	return func(f *frame, a, b any) any {
		s, ok := a.(string)
		argument, both := b.(string)
		if !ok || !both || !f.charge(int(min(int64(len(s)/10+2)*int64(len(argument)/4+1), PerCallLimit))) {
			return nil
		}
		return test(s, argument)
	}
}

// matching is the function matches with a literal pattern.
func matching(pattern string) binaryFunc {
	compiled := sync.OnceValues(func() (*regexp.Regexp, error) { return regexp.Compile(pattern) })
	matches := onStrings(func(s, _ string) bool {
		re, err := compiled() // an invalid literal does not get past the type checker
		return err == nil && re.MatchString(s)
	})
	needs := searchDemand(overloads.Matches, pattern)
	return func(f *frame, a, b any) any {
		text, _ := a.(string)
		if bytes := needs(text); !f.charge(int(math.Ceil(bytes/bytesPerCost))) || bytes > maxCallBytes {
			return nil
		}
		return matches(f, a, b)
	}
}

func addInts(_ *frame, a, b any) any {
	x, ok := a.(int64)
	y, both := b.(int64)
	if sum := x + y; ok && both && (sum > x) == (y > 0) {
		return sum
	}
	return nil
}

func concatenate(f *frame, a, b any) any {
	x, ok := a.([]any)
	y, both := b.([]any)
	if !ok || !both || !f.charge(len(x)+len(y)) {
		return nil
	}
	return append(x[:len(x):len(x)], y...)
}

func index(container, key any) any {
	switch c := container.(type) {
	case []any:
		if i, ok := key.(int64); ok && i >= 0 && i < int64(len(c)) {
			return c[i]
		}
	case map[string]any:
		if name, ok := key.(string); ok {
			return c[name]
		}
	}
	return nil
}

func inList(f *frame, a, b any) any {
	list, ok := b.([]any)
	if !ok || !f.charge(len(list)) {
		return nil
	}
	for _, item := range list {
		if order, ok := compare(f, a, item); !ok {
			return nil
		} else if order == 0 {
			return true
		}
	}
	return false
}
