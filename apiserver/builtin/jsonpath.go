package builtin

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

var (
	jsonPathField      = lazyRegexp(`^(?s:\\.?|[^ \t\r\n.,\[\]$@{}])*`)
	jsonPathIdentifier = lazyRegexp(`^[^ \t\r\n.,\[\]$@{}]*`)
	jsonPathNumber     = lazyRegexp(`^[+-]?[.\p{Nd}]*`)
	jsonPathSlice      = lazyRegexp(`^-?\d*(:-?\d*){0,2}$`)
	jsonPathComparison = lazyRegexp(`^([^!<>=]+)[!<>=]+(.+)$`)
)

// checkJSONPath checks the syntax of an expression in kubectl's dialect of JSONPath, given without its braces.
// The messages are those of kube-apiserver.
func checkJSONPath(expression string) error {
	descended := false // the last step was ..
	for rest := expression + "}"; ; {
		r, width := utf8.DecodeRuneInString(rest)
		var err error
		switch {
		case rest == "" || r == '\r' || r == '\n':
			return errors.New("unclosed action")
		case r == ' ' || r == '@' || r == '$':
			rest = rest[width:]
			continue
		case r == '}': // plain text follows, up to the next action
			var more bool
			if _, rest, more = strings.Cut(rest, "{"); !more {
				return nil
			}
		case strings.HasPrefix(rest, ".."):
			if descended {
				return errors.New("invalid multiple recursive descent")
			}
			rest = rest[2:]
			if next, _ := utf8.DecodeRuneInString(rest); !wordRune(next) {
				descended = true
				continue
			}
			rest = rest[len(jsonPathField().FindString(rest)):]
		case r == '.':
			rest = rest[1+len(jsonPathField().FindString(rest[1:])):]
		case strings.HasPrefix(rest, "[?("):
			rest, err = skipFilter(rest[len("[?("):])
		case r == '[':
			rest, err = skipSubscript(rest[1:])
		case r == '"' || r == '\'':
			rest, err = skipQuoted(rest)
		case r == '+' || r == '-' || unicode.IsDigit(r):
			number := jsonPathNumber().FindString(rest)
			if _, err := strconv.ParseFloat(number, 64); err != nil {
				return fmt.Errorf("cannot parse number %s", number)
			}
			rest = rest[len(number):]
		case wordRune(r):
			rest = rest[len(jsonPathIdentifier().FindString(rest)):]
		default:
			return fmt.Errorf("unrecognized character in action: %#U", r)
		}
		if descended = false; err != nil {
			return err
		}
	}
}

func wordRune(r rune) bool { return r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r) }

// skipSubscript returns what follows a list of indexes, slices and quoted keys, and its closing bracket.
func skipSubscript(text string) (string, error) {
	list, rest, closed := strings.Cut(text, "]")
	if !closed || strings.Contains(list, "\n") {
		return "", errors.New("unterminated array")
	}
	for item := range strings.SplitSeq(list, ",") {
		if item != list {
			item = strings.Trim(item, " ")
		}
		switch {
		case item == "*":
		case strings.Count(item, "'") == 2 && item[0] == '\'' && strings.HasSuffix(item, "'"):
			if err := checkJSONPath("." + strings.Trim(item, "'")); err != nil {
				return "", err
			}
		case !jsonPathSlice().MatchString(item):
			return "", fmt.Errorf("invalid array index %s", item)
		default:
			for bound := range strings.SplitSeq(item, ":") {
				if _, err := strconv.Atoi(cmp.Or(bound, "0")); err != nil {
					return "", fmt.Errorf("array index %s is not a number", bound)
				}
			}
		}
	}
	return rest, nil
}

// skipFilter returns what follows the condition of a filter and its ")]". Only the first quoted string can hide a parenthesis.
func skipFilter(text string) (string, error) {
	start := 0
	if i := strings.IndexAny(text, `"')`); i >= 0 && text[i] != ')' {
		start = cmp.Or(quotedEnd(text, i), len(text))
	}
	end := start + strings.IndexByte(text[start:], ')')
	if end < start || strings.Contains(text[:end], "\n") {
		return "", errors.New("unterminated filter")
	}
	rest, closed := strings.CutPrefix(text[end:], ")]")
	if !closed {
		return "", errors.New("unclosed array expect ]")
	}
	if sides := jsonPathComparison().FindStringSubmatch(text[:end]); sides != nil {
		return rest, cmp.Or(checkJSONPath(sides[1]), checkJSONPath(sides[2]))
	}
	return rest, checkJSONPath(text[:end])
}

// skipQuoted returns what follows the quoted string at the start of text.
func skipQuoted(text string) (string, error) {
	end := quotedEnd(text, 0)
	if end == 0 || strings.Contains(text[:end], "\n") {
		return "", errors.New("unterminated quoted string")
	}
	for inside := text[1 : end-1]; inside != ""; {
		var err error
		if _, _, inside, err = strconv.UnquoteChar(inside, text[0]); err != nil {
			return "", fmt.Errorf("unquote string %s error %w", text[:end], err)
		}
	}
	return text[end:], nil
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
