package jsonpath

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits on a path that is evaluated. Each recursive descent and each union multiplies the work.
const (
	maxLength   = 1024
	maxDescents = 1
	maxCommas   = 8
)

// ErrLimit means that a path could be too costly to evaluate.
var ErrLimit = errors.New("the JSONPath is too complex")

var (
	sliceSyntax      = regexp.MustCompile(`^-?\d*(:-?\d*){0,2}$`)
	comparisonSyntax = regexp.MustCompile(`^([^!<>=]+)([!<>=]+)(.+)$`)
)

const nameEnds = " \t\r\n.,[]$@{}"

// Parse parses a path for evaluation. Any error but ErrLimit means that Kubernetes cannot parse it either.
func Parse(text string) (Path, error) {
	descents := strings.Count(text, "..") + strings.Count(text, "'.") // ['.name'] is ..name
	if len(text) > maxLength || descents > maxDescents || strings.Count(text, ",") > maxCommas {
		return nil, ErrLimit
	}
	return parse(text)
}

// Check checks the syntax of a path of any complexity.
func Check(text string) error {
	_, err := parse(text)
	return err
}

// parse returns the first action of the template {text}. The others only have to be valid.
func parse(text string) (Path, error) {
	path, rest, err := parseAction(text + "}")
	for err == nil && strings.Contains(rest, "{") {
		_, rest, err = parseAction(rest[strings.IndexByte(rest, '{')+1:])
	}
	return path, err
}

// parseAction parses steps and the closing brace. Like the functions below, it also returns the text that follows.
func parseAction(text string) (path Path, rest string, err error) {
	descended := false // the last step was ..
	for {
		var s step
		r, _ := utf8.DecodeRuneInString(text)
		descends := strings.HasPrefix(text, "..")
		switch {
		case text == "" || r == '\r' || r == '\n':
			err = errors.New("unclosed action")
		case r == '}':
			return path, text[1:], nil
		case r == ' ' || r == '@' || r == '$':
			text = text[1:]
			continue
		case descends && descended:
			err = errors.New("invalid multiple recursive descent")
		case descends:
			s, text = everyValue(descend), text[1:]
			if next, _ := utf8.DecodeRuneInString(text[1:]); !isWord(next) { // otherwise the second dot starts a field
				text = text[1:]
			}
		case r == '.':
			s, text = parseField(text[1:])
		case strings.HasPrefix(text, "[?("):
			s, text, err = parseFilter(text[len("[?("):])
		case r == '[':
			s, text, err = parseBracket(text[1:])
		case r == '"' || r == '\'':
			s, text, err = parseString(text)
		case r == '+' || r == '-' || unicode.IsDigit(r):
			s, text, err = parseNumber(text)
		case isWord(r):
			s, text = parseWord(text)
		default:
			err = fmt.Errorf("unrecognized character in action: %#U", r)
		}
		if err != nil {
			return nil, "", err
		}
		path, descended = append(path, s), descends
	}
}

func isWord(r rune) bool { return r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r) }

// parseField parses * or a name, in which a backslash escapes the next character.
func parseField(text string) (step, string) {
	end := 0
	for ; end < len(text) && strings.IndexByte(nameEnds, text[end]) < 0; end++ {
		if text[end] == '\\' && end+1 < len(text) {
			end++
		}
	}
	if text[:end] == "*" {
		return everyValue(func(out []any, v any) []any { return append(out, children(v)...) }), text[end:]
	}
	return field(strings.ReplaceAll(text[:end], `\`, "")), text[end:]
}

// parseFilter parses a path that must exist in an item, or a comparison, and ")]". Only the first quoted string can hide a parenthesis.
func parseFilter(text string) (step, string, error) {
	start := 0
	if i := strings.IndexAny(text, `"')`); i >= 0 && text[i] != ')' {
		start = cmp.Or(quotedEnd(text, i), len(text))
	}
	end := start + strings.IndexByte(text[start:], ')')
	if end < start || strings.Contains(text[:end], "\n") {
		return nil, "", errors.New("unterminated filter")
	}
	rest, closed := strings.CutPrefix(text[end:], ")]")
	if !closed {
		return nil, "", errors.New("unclosed array expect ]")
	}
	parts := comparisonSyntax.FindStringSubmatch(text[:end])
	if parts == nil {
		parts = []string{"", text[:end], "", ""}
	}
	left, leftErr := parse(parts[1])
	right, rightErr := parse(parts[3])
	return filter{left, right, parts[2]}.items, rest, cmp.Or(leftErr, rightErr)
}

// parseBracket parses a subscript, or a union of them, and the closing bracket.
func parseBracket(text string) (step, string, error) {
	inner, rest, closed := strings.Cut(text, "]")
	if !closed || strings.Contains(inner, "\n") {
		return nil, "", errors.New("unterminated array")
	}
	var subscripts []step
	for part := range strings.SplitSeq(inner, ",") {
		if part != inner {
			part = strings.Trim(part, " ")
		}
		s, err := parseSubscript(part)
		if err != nil {
			return nil, "", err
		}
		subscripts = append(subscripts, s)
	}
	return union(subscripts), rest, nil
}

// parseSubscript parses 'name', *, an index, or from:to:stride. A dot separates names even between quotes.
func parseSubscript(text string) (step, error) {
	switch {
	case text == "*":
		text = ":"
	case strings.Count(text, "'") == 2 && text[0] == '\'' && strings.HasSuffix(text, "'"):
		path, err := parse("." + strings.Trim(text, "'"))
		return path.from, err
	case !sliceSyntax.MatchString(text):
		return nil, fmt.Errorf("invalid array index %s", text)
	}
	parts, numbers := strings.Split(text, ":"), [3]int{0, 0, 1}
	for i, part := range parts {
		if n, err := strconv.Atoi(part); err == nil {
			numbers[i] = n
		} else if part != "" {
			return nil, fmt.Errorf("array index %s is not a number", part)
		}
	}
	return slice{from: numbers[0], to: numbers[1], stride: numbers[2], single: len(parts) == 1, open: len(parts) > 1 && parts[1] == ""}.items, nil
}

func parseString(text string) (_ step, rest string, err error) {
	end := quotedEnd(text, 0)
	if end == 0 || strings.Contains(text[:end], "\n") {
		return nil, "", errors.New("unterminated quoted string")
	}
	var b strings.Builder
	for inside := text[1 : end-1]; inside != ""; {
		var r rune
		if r, _, inside, err = strconv.UnquoteChar(inside, text[0]); err != nil {
			return nil, "", fmt.Errorf("unquote string %s error %w", text[:end], err)
		}
		b.WriteRune(r)
	}
	return func([]any) ([]any, bool) { return []any{b.String()}, true }, text[end:], nil
}

// quotedEnd returns the index after the quote that closes the one at start, or 0 if there is none.
func quotedEnd(text string, start int) int {
	for i := start + 1; i < len(text); i++ {
		if text[i] == text[start] && text[i-1] != '\\' {
			return i + 1
		}
	}
	return 0
}

func parseNumber(text string) (step, string, error) {
	_, first := utf8.DecodeRuneInString(text)
	rest := strings.TrimLeftFunc(text[first:], func(r rune) bool { return r == '.' || unicode.IsDigit(r) })
	number := strings.TrimSuffix(text, rest)
	if n, err := strconv.ParseInt(number, 10, 64); err == nil {
		return constant(n), rest, nil
	}
	if f, err := strconv.ParseFloat(number, 64); err == nil {
		return constant(f), rest, nil
	}
	return nil, "", fmt.Errorf("cannot parse number %s", number)
}

// parseWord parses a boolean. Any other word finds nothing.
func parseWord(text string) (step, string) {
	rest := strings.TrimLeftFunc(text, func(r rune) bool { return !strings.ContainsRune(nameEnds, r) })
	if word := strings.TrimSuffix(text, rest); word == "true" || word == "false" {
		return constant(word == "true"), rest
	}
	return func([]any) ([]any, bool) { return nil, false }, rest
}
