package footprint

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// MaxSelectorCost bounds the device selectors of an object, which tenants write and the scheduler keeps compiled.
const MaxSelectorCost = 16 << 20

// Weights of compiling CEL and regular expressions. They are in the unit of Size.Cost, in which MaxCost is a few seconds of CPU time.
const (
	perExpression  = 32 << 10
	perToken       = 1024
	bytesPerToken  = 16  // of a string literal
	perInstruction = 128 // of a regular expression
)

// Expressions returns the cost of compiling the CEL expressions and the schema patterns in the spec of an object. The error names the one
// that costs most if the sum exceeds limit, unless old, which may be nil, has cost as much.
func Expressions(obj, old any, limit int64) (int64, *field.Error) {
	now := expressionsOf(obj)
	if now.cost <= limit || (old != nil && now.cost <= expressionsOf(old).cost) {
		return min(now.cost, limit), nil
	}
	return 0, field.Forbidden(now.largestAt, fmt.Sprintf(
		"the expressions and patterns of the object are too expensive to compile: together they take %d%% of the limit, and this one %d%%; "+
			"use fewer of them, and split long ones, whose cost grows with the square of their length",
		now.cost/(limit/100), now.largest/(limit/100)))
}

type expressions struct {
	cost, largest int64
	largestAt     *field.Path
}

func expressionsOf(obj any) (e expressions) {
	if spec := reflect.Indirect(reflect.ValueOf(obj)); spec.Kind() == reflect.Struct {
		e.walk(spec, nil)
	}
	return e
}

func (e *expressions) walk(v reflect.Value, at *field.Path) {
	switch v.Kind() {
	case reflect.Pointer:
		e.walk(v.Elem(), at)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Struct {
			for i := range v.Len() {
				e.walk(v.Index(i), at.Index(i))
			}
		}
	case reflect.Map:
		if v.Type().Elem().Kind() == reflect.Struct {
			for key, each := range v.Seq2() {
				e.walk(each, at.Key(key.String()))
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if each := v.Field(i); each.CanInterface() && !each.IsZero() {
				e.field(v.Type().Field(i), each, at)
			}
		}
	}
}

func (e *expressions) field(f reflect.StructField, v reflect.Value, at *field.Path) {
	if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
		at = at.Child(name)
	}
	var cost int64
	switch {
	case f.Name == "ObjectMeta" || f.Name == "Status" || e.cost > 100*MaxCost:
	case v.Kind() != reflect.String:
		e.walk(v, at)
	case f.Name == "Rule" || strings.HasSuffix(f.Name, "Expression"):
		cost = Expression(v.String())
	case f.Name == "Pattern":
		cost = Pattern(v.String())
	}
	if e.cost += cost; cost > e.largest {
		e.largest, e.largestAt = cost, at
	}
}

// Expression estimates the cost of compiling CEL from its tokens. The parser is linear, but cel-go's type checker is not:
//
//   - It copies all type variables for each overload that it tries, which is quadratic in the number of operators.
//   - It formats a whole type at each level of that type, which is cubic in the nesting of lists and maps.
//   - A comprehension over a map literal whose key is not a constant, as in x.map(a, {a: a}), can double the size of a type.
func Expression(text string) int64 {
	var l celLexer
	l.scan(text)
	nesting := float64(l.deepest + l.mostMacros)
	typing := math.Ldexp(float64(l.tokens)*(perToken+nesting*nesting*nesting/64), int(l.doublings))
	return int64(min(typing, 100*MaxCost)) + l.operators*l.operators*operatorPair + perExpression + l.patterns
}

// operatorPair is the cost that two operators or calls of one expression add.
const operatorPair = 32

// celLexer counts what makes an expression expensive. A term is an operand of the outermost && and ||, which no type outlives.
type celLexer struct {
	tokens, operators int64
	nesting           []int64 // for each open bracket, how many up to it may nest a type
	deepest           int64
	patterns          int64 // the cost of the string literals as regular expressions

	macros, openMaps      int64 // in the current term
	mostMacros, doublings int64 // in any term
}

func (l *celLexer) scan(text string) {
	searches := strings.Contains(text, "matches") || strings.Contains(text, "find")
	for previous, rest := "", text; l.tokens <= MaxCost/perToken && l.patterns <= MaxCost; {
		var token string
		if token, rest = cutToken(rest); token == "" {
			break
		}
		l.tokens++
		switch c := token[0]; {
		case isString(token):
			l.tokens += int64(len(token)) / bytesPerToken
			if searches {
				l.patterns += Pattern(stringValue(token))
			}
		case c == '(' || c == '[' || c == '{':
			l.open(c, previous, rest)
		case c == ')' || c == ']' || c == '}':
			l.nesting = l.nesting[:max(len(l.nesting)-1, 0)]
		case c == '&' || c == '|':
			if len(l.nesting) == 0 {
				l.macros, l.openMaps = 0, 0
			}
		case startsOperator(c, previous) || token == "in":
			l.operators++
		}
		if l.mostMacros = max(l.mostMacros, l.macros); l.macros > 0 {
			l.doublings = max(l.doublings, l.openMaps)
		}
		previous = token
	}
}

// startsOperator reports whether a token that starts with c, and follows the token previous, starts an operator.
func startsOperator(c byte, previous string) bool {
	return !isWord(c) && c != '.' && c != ',' && c != ':' && (c != '=' || previous != "=")
}

func (l *celLexer) open(bracket byte, previous, rest string) {
	var depth int64
	if len(l.nesting) > 0 {
		depth = l.nesting[len(l.nesting)-1]
	}
	if bracket != '(' || (previous != "" && isWord(previous[0])) { // Other parentheses only group.
		l.operators++
		depth++
	}
	l.nesting, l.deepest = append(l.nesting, depth), max(l.deepest, depth)
	switch previous {
	case "all", "bind", "exists", "exists_one", "existsOne", "filter", "map", "optMap", "optFlatMap", "sortBy",
		"transformList", "transformMap", "transformMapEntry":
		const expansion = 4 // operators that the macro stands for
		l.macros++
		l.operators += expansion
	}
	opensMap := bracket == '{' && (previous == "" || previous == "in" || !isWord(previous[0]))
	if !opensMap { // A name starts an object, whose type is fixed.
		return
	}
	key, rest := cutToken(rest)
	if colon, _ := cutToken(rest); colon != ":" || !isString(key) {
		l.openMaps++
	}
}

// cutToken returns the first word, string literal or other character, after white space and comments. It is empty at the end.
func cutToken(text string) (token, rest string) {
	text = strings.TrimLeft(text, " \t\r\n\f")
	for strings.HasPrefix(text, "//") {
		_, text, _ = strings.Cut(text, "\n")
		text = strings.TrimLeft(text, " \t\r\n\f")
	}
	end := 0
	for end < len(text) && isWord(text[end]) {
		end++
	}
	if prefix := strings.ToLower(text[:min(end, 3)]); end < len(text) && (text[end] == '"' || text[end] == '\'') {
		startsLiteral := prefix == "" || prefix == "b" || prefix == "r" || prefix == "br"
		if startsLiteral {
			end = literalEnd(text, end, strings.HasSuffix(prefix, "r"))
		}
	}
	end = min(max(end, 1), len(text))
	return text[:end], text[end:]
}

// literalEnd returns the end of the string literal whose quote is at start. An unterminated literal takes the rest of the text.
func literalEnd(text string, start int, raw bool) int {
	quote := text[start : start+1]
	if triple := strings.Repeat(quote, 3); strings.HasPrefix(text[start:], triple) {
		quote = triple
	}
	for i := start + len(quote); i < len(text) && (len(quote) > 1 || text[i] != '\n'); i++ {
		if strings.HasPrefix(text[i:], quote) {
			return i + len(quote)
		}
		if text[i] == '\\' && !raw {
			i++
		}
	}
	return len(text)
}

func isString(token string) bool { return strings.ContainsAny(token[:min(len(token), 3)], `"'`) }

// stringValue returns the text of a string literal, with its quotes.
func stringValue(token string) string {
	if strings.ContainsAny(token[:strings.IndexAny(token, `"'`)], "rR") {
		return token
	}
	var value strings.Builder
	for token != "" {
		r, _, rest, err := strconv.UnquoteChar(token, 0)
		if err != nil { // Go lacks some of CEL's escapes, such as \?.
			r, rest = '?', token[1:]
		}
		value.WriteRune(r)
		token = rest
	}
	return value.String()
}

// Pattern returns the cost of compiling a regular expression, which writes out each counted repetition.
func Pattern(pattern string) int64 {
	const perUnicodeClass = 16 << 10 // its ranges are copied
	cost := perInstruction*int64(len(pattern)) + perUnicodeClass*int64(strings.Count(pattern, `\p`)+strings.Count(pattern, `\P`))
	cost += foldingCost(pattern)
	if !strings.Contains(pattern, "{") {
		return cost
	}
	if cost > MaxCost/16 { // Even parsing it is expensive.
		return cost + MaxCost
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return cost
	}
	return cost + perInstruction*instructions(parsed)
}

var ignoresCase = regexp.MustCompile(`\(\?[msU]*i`)

// foldingCost is the cost of the ranges in a pattern that ignores case, since the parser visits each of their characters.
func foldingCost(pattern string) (cost int64) {
	const perCharacter, lastWithCase = 2, 0x1e943
	if !ignoresCase.MatchString(pattern) {
		return 0
	}
	for after := range strings.SplitSeq(pattern, "-") {
		last, _ := utf8.DecodeRuneInString(after)
		if escaped, ok := strings.CutPrefix(after, `\x{`); ok {
			digits, _, _ := strings.Cut(escaped, "}")
			code, _ := strconv.ParseInt(digits, 16, 32) // the parser reports an error
			last = rune(code)
		}
		if after != "" {
			cost += perCharacter * int64(min(last, lastWithCase))
		}
	}
	return cost
}

func instructions(re *syntax.Regexp) int64 {
	count := int64(1)
	if re.Op == syntax.OpLiteral {
		count = int64(len(re.Rune))
	}
	for _, sub := range re.Sub {
		count += instructions(sub)
	}
	if re.Op == syntax.OpRepeat {
		count *= int64(max(re.Min, re.Max, 1))
	}
	return count
}
