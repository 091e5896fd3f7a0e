package crd

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits on a JSONPath. Each recursive descent and each union multiplies the work.
const (
	maxPath     = 1024
	maxDescents = 1
	maxCommas   = 8
)

var errPathLimit = errors.New("the JSONPath is too complex")

// jsonPath is a parsed JSONPath in kubectl's dialect, such as .status.conditions[?(@.type=="Ready")].status.
type jsonPath []step

// step maps values to values in them. False means that it does not fit one of them, and then the whole path finds nothing.
type step func(values []any) ([]any, bool)

// find returns the values that the path leads to.
func (p jsonPath) find(v any) []any {
	found, _ := p.from([]any{v})
	return found
}

func (p jsonPath) from(values []any) (_ []any, ok bool) {
	for _, s := range p {
		if values, ok = s(values); !ok {
			return nil, false
		}
	}
	return values, true
}

// parsePath parses a JSONPath. Any error but errPathLimit means that Kubernetes cannot parse it either.
func parsePath(text string) (path jsonPath, err error) {
	descents := strings.Count(text, "..") + strings.Count(text, "'.") // ['.name'] is ..name
	if len(text) > maxPath || descents > maxDescents || strings.Count(text, ",") > maxCommas {
		return nil, errPathLimit
	}
	for text != "" && text[0] != '}' {
		var s step
		switch r, _ := utf8.DecodeRuneInString(text); {
		case r == ' ' || r == '@' || r == '$':
			text = text[1:]
			continue
		case strings.HasPrefix(text, "[?("):
			s, text, err = parseFilter(text[len("[?("):])
		case r == '[':
			s, text, err = parseBracket(text[1:])
		case strings.HasPrefix(text, ".."):
			s, text = everyValue(descend), text[1:]
			if next, _ := utf8.DecodeRuneInString(text[1:]); !isWord(next) {
				text = text[1:]
			}
		case r == '.':
			s, text, err = parseField(text[1:])
		default:
			s, text, err = parseLiteral(text)
		}
		if err != nil {
			return nil, err
		}
		path = append(path, s)
	}
	return path, nil
}

func isWord(r rune) bool { return r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r) }

// everyValue makes a step of a function that appends what it finds in one value.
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
	for _, name := range sortedKeys(object) {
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

const nameEnds = " \t\r\n.,[]$@{}"

// parseField parses a name, in which a backslash escapes the next character.
func parseField(text string) (step, string, error) {
	end := 0
	for ; end < len(text) && strings.IndexByte(nameEnds, text[end]) < 0; end++ {
		if text[end] == '\\' {
			end++
		}
	}
	if end > len(text) {
		return nil, "", errors.New("a name ends in a backslash")
	}
	if text[:end] == "*" {
		return everyValue(func(out []any, v any) []any { return append(out, children(v)...) }), text[end:], nil
	}
	name := strings.ReplaceAll(text[:end], `\`, "")
	return everyValue(func(out []any, v any) []any {
		object, _ := v.(map[string]any)
		if each, ok := object[name]; ok {
			return append(out, each)
		}
		return out
	}), text[end:], nil
}

// parseLiteral parses a string, a number or a boolean. Any other word finds nothing.
func parseLiteral(text string) (_ step, rest string, err error) {
	var value any
	switch r, _ := utf8.DecodeRuneInString(text); {
	case r == '"' || r == '\'':
		var b strings.Builder
		for rest = text[1:]; !strings.HasPrefix(rest, text[:1]); b.WriteRune(r) {
			if r, _, rest, err = strconv.UnquoteChar(rest, text[0]); err != nil {
				return nil, "", fmt.Errorf("string %s: %w", text, err)
			}
		}
		return func([]any) ([]any, bool) { return []any{b.String()}, true }, rest[1:], nil
	case strings.ContainsRune("+-0123456789", r):
		rest = strings.TrimLeft(text[1:], ".0123456789")
		if value, err = strconv.ParseInt(text[:len(text)-len(rest)], 10, 64); err != nil {
			value, err = strconv.ParseFloat(text[:len(text)-len(rest)], 64)
		}
	case isWord(r):
		end := strings.IndexAny(text+" ", nameEnds)
		if word := text[:end]; word == "true" || word == "false" {
			value = word == "true"
		}
		rest = text[end:]
	default:
		err = fmt.Errorf("unexpected character %q", r)
	}
	return func(values []any) ([]any, bool) { return slices.Repeat([]any{value}, len(values)), value != nil }, rest, err
}

// parseBracket parses a subscript, or a union of them.
func parseBracket(text string) (step, string, error) {
	inner, rest, closed := strings.Cut(text, "]")
	if !closed {
		return nil, "", errors.New("a bracket is not closed")
	}
	var union []step
	for part := range strings.SplitSeq(inner, ",") {
		if part != inner {
			part = strings.Trim(part, " ")
		}
		s, err := parseSubscript(part)
		if err != nil {
			return nil, "", err
		}
		union = append(union, s)
	}
	return func(values []any) (out []any, ok bool) {
		for _, s := range union {
			found, ok := s(values)
			if !ok {
				return nil, false
			}
			out = append(out, found...)
		}
		return out, true
	}, rest, nil
}

// parseSubscript parses 'name', *, an index, or from:to:stride. A dot separates names even between quotes.
func parseSubscript(text string) (step, error) {
	if len(text) > 1 && text[0] == '\'' && strings.IndexByte(text[1:], '\'') == len(text)-2 {
		path, err := parsePath("." + text[1:len(text)-1])
		return path.from, err
	}
	if text == "*" {
		text = ":"
	}
	parts, numbers := strings.Split(text, ":"), [3]int{0, 0, 1}
	for i, part := range parts {
		n, err := strconv.Atoi(part)
		switch {
		case i >= len(numbers) || part != "" && (err != nil || part[0] == '+'):
			return nil, fmt.Errorf("[%s] is not an index, a range or a name in single quotes", text)
		case part != "":
			numbers[i] = n
		}
	}
	return func(values []any) (out []any, ok bool) {
		for _, v := range values {
			list, ok := v.([]any)
			if v == nil {
				continue
			}
			from, to, stride := numbers[0], numbers[1], numbers[2]
			if from < 0 {
				from += len(list)
			}
			switch {
			case len(parts) == 1:
				to = from + 1
			case parts[1] == "" || to < 0:
				to += len(list)
			}
			if ok && from == to { // an empty range ends the search
				break
			}
			if !ok || from < 0 || from > to || to > len(list) || stride < 1 {
				return nil, false
			}
			for chunk := range slices.Chunk(list[from:to], stride) {
				out = append(out, chunk[0])
			}
		}
		return out, true
	}, nil
}

var (
	filterBody = regexp.MustCompile(`^([^"')\n]*(?:(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')[^)\n]*)?)\)\]`)
	comparison = regexp.MustCompile(`^([^!<>=]+)([!<>=]+)(.+)$`)
)

// parseFilter parses a path that must exist in an item, or a comparison, and the closing brackets.
func parseFilter(text string) (step, string, error) {
	body := filterBody.FindStringSubmatch(text)
	if body == nil {
		return nil, "", errors.New("a filter is not closed")
	}
	parts := comparison.FindStringSubmatch(body[1])
	if parts == nil {
		parts = []string{"", body[1], "", ""}
	}
	left, leftErr := parsePath(parts[1])
	right, rightErr := parsePath(parts[3])
	f := filter{left, right, parts[2]}
	return f.items, text[len(body[0]):], errors.Join(leftErr, rightErr)
}

// filter selects the items of lists.
type filter struct {
	left, right jsonPath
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

// names are the fields of a simple path such as .spec.replicas.
func names(path string) []string { return strings.Split(strings.TrimPrefix(path, "."), ".") }

// get reads what a path of names leads to.
func get(object map[string]any, names []string) (any, bool) {
	var v any = object
	for _, name := range names {
		m, ok := v.(map[string]any)
		if !ok {
			return nil, false
		}
		if v, ok = m[name]; !ok {
			return nil, false
		}
	}
	return v, true
}

// set puts a value where a path of names leads, making the objects on the way.
func set(object map[string]any, names []string, value any) {
	for _, name := range names[:len(names)-1] {
		next, ok := object[name].(map[string]any)
		if !ok {
			next = map[string]any{}
			object[name] = next
		}
		object = next
	}
	object[names[len(names)-1]] = value
}
