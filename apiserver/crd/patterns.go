package crd

import (
	"fmt"
	"iter"
	"slices"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/internal/host/footprint"
)

const (
	// maxPatternSteps bounds the matching of all strings in an object, to about half a second of CPU time. Ordinary patterns take three
	// to ten steps for each byte, and this allows sixteen for each byte of the largest object.
	maxPatternSteps = 48 << 20

	stepsPerMatch = 32 // for the validator around a pattern, so that empty strings count too
)

// patternTree is a schema reduced to its patterns. It is nil if there are none, and immutable.
type patternTree struct {
	pattern   string
	matcher   *footprint.Matcher // nil without a pattern
	maxLength *int64
	def       *JSON

	properties        map[string]*patternTree
	additional, items *patternTree
	combined          []*patternTree // of allOf, anyOf, oneOf and not
}

func patternsOf(p *JSONSchemaProps) *patternTree {
	if p == nil {
		return nil
	}
	t := &patternTree{pattern: p.Pattern, maxLength: p.MaxLength, def: p.Default, properties: map[string]*patternTree{}}
	if p.Pattern != "" {
		t.matcher = footprint.NewMatcher(p.Pattern)
	}
	for name, property := range p.Properties {
		if child := patternsOf(&property); child != nil {
			t.properties[name] = child
		}
	}
	if p.AdditionalProperties != nil {
		t.additional = patternsOf(p.AdditionalProperties.Schema)
	}
	if p.Items != nil {
		t.items = patternsOf(p.Items.Schema)
	}
	t.combined = append(t.combined, patternsOf(p.Not))
	for _, each := range slices.Concat(p.AllOf, p.AnyOf, p.OneOf) {
		t.combined = append(t.combined, patternsOf(&each))
	}
	t.combined = slices.DeleteFunc(t.combined, func(each *patternTree) bool { return each == nil })

	hasChildren := len(t.properties)+len(t.combined) > 0 || t.additional != nil || t.items != nil
	if t.matcher == nil && !hasChildren {
		return nil
	}
	return t
}

// patterns returns the patterns of a version's schema.
func (v *DefinitionVersion) patterns() *patternTree {
	if v.Schema == nil {
		return nil
	}
	return patternsOf(v.Schema.OpenAPIV3Schema)
}

// match is a string that validation matches against the pattern of a schema.
type match struct {
	schema *patternTree
	text   string
	at     trail // valid until the next match
}

// matches returns those of a value.
func (t *patternTree) matches(v any) iter.Seq[match] {
	return func(yield func(match) bool) { t.visit(newTrail(), v, yield) }
}

// visit reports whether to continue.
func (t *patternTree) visit(at trail, v any, yield func(match) bool) bool {
	if t == nil {
		return true
	}
	for _, each := range t.combined {
		if !each.visit(at, v, yield) {
			return false
		}
	}
	switch v := v.(type) {
	case string: // validation does not match one that is too long
		if t.matcher != nil && between(utf8.RuneCountInString(v), nil, t.maxLength) {
			return yield(match{schema: t, text: v, at: at})
		}
	case []any:
		for i := 0; t.items != nil && i < len(v); i++ {
			if !t.items.visit(at.index(i), v[i], yield) {
				return false
			}
		}
	case map[string]any:
		return t.visitFields(at, v, yield)
	}
	return true
}

// visitFields loops over the properties or over the fields, whichever are fewer.
func (t *patternTree) visitFields(at trail, object map[string]any, yield func(match) bool) bool {
	if t.additional == nil && len(t.properties) < len(object) {
		for name, child := range t.properties {
			if !child.visit(at.field(nil, name), object[name], yield) {
				return false
			}
		}
		return true
	}
	for name, v := range object {
		if below := at.field(nil, name); !t.properties[name].visit(below, v, yield) || !t.additional.visit(below, v, yield) {
			return false
		}
	}
	return true
}

// defaultMatches returns those of the defaults in all versions of a CRD, which may be nil.
func defaultMatches(d *CustomResourceDefinition) iter.Seq[match] {
	return func(yield func(match) bool) {
		for i := 0; d != nil && i < len(d.Spec.Versions); i++ {
			at := newTrail().field(nil, "spec").field(nil, "versions").index(i).field(nil, "schema").field(nil, "openAPIV3Schema")
			if !d.Spec.Versions[i].patterns().visitDefaults(at, yield) {
				return
			}
		}
	}
}

func (t *patternTree) visitDefaults(at trail, yield func(match) bool) bool {
	if t == nil {
		return true
	}
	if t.def != nil {
		v, _ := t.def.value() // validation reports the error
		if !t.visit(at.field(nil, "default"), v, yield) {
			return false
		}
	}
	for name, child := range t.properties {
		if !child.visitDefaults(append(at.field(nil, "properties"), trailStep{name: name, index: -1, key: true}), yield) {
			return false
		}
	}
	return t.items.visitDefaults(at.field(nil, "items"), yield)
}

// checkPatternCost returns an error if the matches of an object take too long. Call it before validation runs them.
//
// Unchanged strings count too, or updates could build up an object whose next validation takes any time. An object may have been stored
// above the limit, by an earlier release or under another schema. It must stay usable, so only its new strings count.
func checkPatternCost(matches, stored iter.Seq[match]) *field.Error {
	if clearlyCheap(matches) {
		return nil
	}
	type key struct{ pattern, text string }
	before := map[key]int{}
	for m := range stored {
		before[key{pattern: m.schema.pattern, text: m.text}]++
	}

	var kept, added patternCost
	for m := range matches {
		if k := (key{pattern: m.schema.pattern, text: m.text}); before[k] > 0 {
			before[k]--
			kept.add(m)
		} else if added.add(m); added.steps > maxPatternSteps {
			return added.error()
		}
	}
	if kept.steps <= maxPatternSteps && kept.steps+added.steps > maxPatternSteps {
		return added.error()
	}
	return nil
}

// clearlyCheap spares ordinary objects the exact count.
func clearlyCheap(matches iter.Seq[match]) bool {
	var steps int64
	for m := range matches {
		if steps += stepsPerMatch + m.schema.matcher.MaxSteps(m.text); steps > maxPatternSteps {
			return false
		}
	}
	return true
}

// patternCost sums the steps of matches, until they exceed maxPatternSteps.
type patternCost struct {
	steps, most int64
	mostAt      *field.Path
}

func (c *patternCost) add(m match) {
	if c.steps > maxPatternSteps {
		return
	}
	steps := stepsPerMatch + m.schema.matcher.Steps(m.text, false, maxPatternSteps-c.steps)
	if c.steps += steps; steps > c.most {
		c.most, c.mostAt = steps, m.at.path(nil)
	}
}

func (c *patternCost) error() *field.Error {
	return field.Forbidden(c.mostAt, fmt.Sprintf("the strings of the object are too expensive to match against the patterns of the schema: "+
		"they take more than %d steps, and this one at least %d; use shorter strings, or anchor the pattern with ^",
		maxPatternSteps, c.most))
}
