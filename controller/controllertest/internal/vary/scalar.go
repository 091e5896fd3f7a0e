package vary

import (
	"cmp"
	"encoding/base64"
	"math"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/api/resource"
)

var (
	portName = regexp.MustCompile(`[._]ports?(_number)?$`)
	// pauseName matches the bools that stop reconciliation, after which history matters by design.
	pauseName = regexp.MustCompile(`[._](paused?|suspend(ed)?|unmanaged|dry_run)(_[^.]*)?$`)
	// freeText matches the strings in which any text makes sense.
	freeText = regexp.MustCompile(`[._](password|token|username|message|description|greeting|title|comment|text|vary_?[a-d])$|` +
		`[._](labels|annotations|tags)\.[^.]+$|[._]env\.value$`)
)

func (g *generator) scalars(f field, old any) []candidate {
	model := cmp.Or(old, f.Default)
	text, isText := model.(string)
	_, isBool := model.(bool)
	refers := (isText || f.Type == "string") && (reference.MatchString(f.words) || referencePart.MatchString(f.words))
	isUnsetQuantity := f.Format == "quantity" && model == nil
	isSampleReference := refers && old != nil && g.inSample(f) && f.Format != "byte"
	switch {
	case isSampleReference && (len(f.Enum) == 0 || referencePart.MatchString(f.words)):
		return nil
	case len(f.Enum) > 0:
		return offer(Derived, f.Enum...)
	case isBool || f.Type == "boolean":
		return offer(derivedIf(!pauseName.MatchString(f.words)), true, false)
	case f.Format == "byte":
		return g.encodedTexts(f, text)
	case refers:
		return offer(Guessed, freeForm(f.node, "")...)
	case isText || f.Type == "string" || isUnsetQuantity:
		return g.withinLimit(f, g.texts(f, text))
	case f.Type == "" && !f.IntOrString && model == nil:
		return nil
	}
	return g.withinLimit(f, g.numbers(f, model))
}

// withinLimit drops the resource requests that exceed their limit.
func (g *generator) withinLimit(f field, candidates []candidate) []candidate {
	n := len(f.steps)
	if n < 2 || f.steps[n-2] != "requests" {
		return candidates
	}
	parse := func(v any) (resource.Quantity, error) { return resource.ParseQuantity(strings.Trim(encode(v), `"`)) }
	limit, err := parse(get(get(g.from(f), f.steps[:n-2]...), "limits", f.steps[n-1]))
	if err != nil {
		return candidates
	}
	return slices.DeleteFunc(candidates, func(c candidate) bool {
		request, err := parse(c.value)
		return err != nil || request.Cmp(limit) > 0
	})
}

func (g *generator) numbers(f field, model any) (out []candidate) {
	if portName.MatchString(f.words) {
		// A node port is only valid with some types of Service.
		nodePort := strings.Contains(f.words, "node_port")
		out = offer(derivedIf(!nodePort || model != nil), g.port(nodePort), g.port(nodePort))
	}
	origin := derivedIf(model != nil || f.Minimum != nil || f.Maximum != nil || replicaName.MatchString(f.words))
	step := cmp.Or(f.MultipleOf, 1)
	var values []float64
	switch v := model.(type) {
	case int64:
		values = []float64{float64(v) + step, float64(v) + 2*step}
		if v > 1 || f.Minimum != nil {
			values = append(values, float64(v)-step)
		}
	case float64:
		values = []float64{v + f.MultipleOf, v / 2, v + step}
	default:
		values = []float64{2 * step, 3 * step, step}
	}
	if f.Minimum != nil && *f.Minimum >= 0 {
		low := math.Ceil(*f.Minimum/step) * step
		values = append(values, low, low+step)
	}
	if f.Maximum != nil && *f.Maximum <= 1 {
		values = append(values, *f.Maximum/2, *f.Maximum, *f.Maximum-step)
	}
	for _, v := range values {
		if v != math.Trunc(v) {
			out = append(out, candidate{v, origin})
		} else if math.Abs(v) < 1<<53 {
			out = append(out, candidate{int64(v), origin})
		}
	}
	return out
}

// port allocates a port that the sample does not mention.
func (g *generator) port(nodePort bool) (port int64) {
	const span = 2000
	sample := encode(g.sample)
	for range span {
		g.ports++
		port = 18100 + g.ports%span
		if nodePort {
			port += 12000
		}
		if !strings.Contains(sample, strconv.FormatInt(port, 10)) {
			break
		}
	}
	return port
}

// encodedTexts is like texts, for base64. Binary data has no shape that could be kept.
func (g *generator) encodedTexts(f field, model string) []candidate {
	data, err := base64.StdEncoding.DecodeString(model)
	if err != nil || !utf8.Valid(data) {
		return nil
	}
	out := g.texts(f, string(data))
	for i, c := range out {
		out[i].value = base64.StdEncoding.EncodeToString([]byte(c.value.(string)))
	}
	return out
}

func (g *generator) texts(f field, model string) (out []candidate) {
	if alike := g.table.sameShape(f, model); len(alike) > 0 {
		return offer(Derived, alike...)
	}
	var byName, others []candidate
	for _, h := range g.table.Hints {
		switch named := h.Name != nil && h.Name.MatchString(f.words); {
		case slices.Contains(h.Formats, f.Format) && named:
			out = append(offer(Derived, h.Values...), out...)
		case slices.Contains(h.Formats, f.Format):
			out = append(out, offer(Derived, h.Values...)...)
		case named:
			byName = append(byName, offer(derivedIf(h.Sure && model == ""), h.Values...)...)
		case f.Pattern != "":
			others = append(others, offer(Guessed, h.Values...)...)
		}
	}
	if len(out) > 0 {
		return out
	}
	return slices.Concat(byName, offer(derivedIf(freeText.MatchString(f.words)), freeForm(f.node, model)...), others)
}

// freeForm returns strings that may satisfy the length bounds and the pattern.
func freeForm(n *node, model string) (out []string) {
	if text := strings.TrimRight(model, "\n"); text != "" && !strings.ContainsAny(text, ".:") { // these could hide a host
		out = append(out, text+"x"+model[len(text):])
	}
	for _, word := range []string{"alpha", "bravo"} {
		word += strings.Repeat("x", max(0, min(n.MinLength, 4096)-len(word)))
		if n.MaxLength != nil {
			word = word[:max(0, min(len(word), *n.MaxLength))]
		}
		out = append(out, word)
	}
	if re, err := syntax.Parse(n.Pattern, syntax.Perl); err == nil {
		for variant := range 3 {
			if s := matching(re.Simplify(), variant); s != "" && !strings.ContainsAny(s, ".:") {
				out = append(out, s)
			}
		}
	}
	return out
}

// matching returns a short string that matches re, if re is simple. variant selects among alternatives.
func matching(re *syntax.Regexp, variant int) (s string) {
	switch re.Op {
	case syntax.OpLiteral:
		return string(re.Rune)
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return "abc"[variant : variant+1]
	case syntax.OpCharClass:
		allowed := regexp.MustCompile(re.String()).FindAllString("abcdefghijklmnopqrstuvwxyz1234567890ABCDEFGHIJKLMNOPQRSTUVWXYZ-_/ ", 3)
		if len(allowed) > 0 {
			return allowed[variant%len(allowed)]
		}
	case syntax.OpAlternate:
		return matching(re.Sub[variant%len(re.Sub)], variant)
	case syntax.OpConcat, syntax.OpCapture, syntax.OpPlus, syntax.OpStar:
		for _, sub := range re.Sub {
			s += matching(sub, variant)
		}
	}
	return s
}
