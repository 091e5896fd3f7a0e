package crd

import (
	"math"
	"regexp"
	"slices"
	"sync"
	"unicode/utf8"

	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
)

// keywords validates one level of a schema: everything but the schemas of its properties and items.
type keywords struct {
	props   *JSONSchemaProps
	format  string // empty unless it is supported
	enum    []any
	combine bool // it has allOf, anyOf, oneOf or not
	pattern func() (*regexp.Regexp, error)
	schema  func() *spec.Schema
	general func() *validate.SchemaValidator
}

func newKeywords(p *JSONSchemaProps) (*keywords, error) {
	k := &keywords{props: p, format: supportedFormat(p), combine: len(p.AllOf)+len(p.AnyOf)+len(p.OneOf) > 0 || p.Not != nil}
	for _, each := range p.Enum {
		v, err := each.value()
		if err != nil {
			return nil, err
		}
		k.enum = append(k.enum, v)
	}
	if p.Pattern != "" {
		k.pattern = sync.OnceValues(func() (*regexp.Regexp, error) { return regexp.Compile(p.Pattern) })
	}
	k.schema = sync.OnceValue(func() *spec.Schema { return levelSchema(p, false) })
	k.general = sync.OnceValue(func() *validate.SchemaValidator {
		return validate.NewSchemaValidator(k.schema(), nil, "", formats{Registry: strfmt.Default})
	})
	return k, nil
}

// formats rejects a duration too long to be meant as one, since parsing it takes about a hundred times its length.
type formats struct{ strfmt.Registry }

// Validates implements strfmt.Registry.
func (f formats) Validates(format, value string) bool {
	const maxDuration = 4096
	return (format != "duration" || len(value) <= maxDuration) && f.Registry.Validates(format, value)
}

// valid reports whether a value satisfies the keywords.
func (k *keywords) valid(v any) bool { return k.clearlyValid(v) || k.general().Validate(v).IsValid() }

// problems returns kube-openapi's errors for a value at a path.
func (k *keywords) problems(path string, v any) []error {
	return validate.NewSchemaValidator(k.schema(), nil, path, formats{Registry: strfmt.Default}).Validate(v).Errors
}

// defaultProblems is problems for a value in a default.
func (k *keywords) defaultProblems(path string, v any) []error {
	return validate.NewSchemaValidator(levelSchema(k.props, true), nil, path, formats{Registry: strfmt.Default}).Validate(v).Errors
}

// clearlyValid is the fast path for common keywords. False means that kube-openapi has to decide.
func (k *keywords) clearlyValid(v any) bool {
	p := k.props
	if k.combine {
		return false
	}
	is := func(typ string) bool { return !p.XIntOrString && (p.Type == typ || (p.Type == "" && k.format == "")) }
	switch t := v.(type) {
	case nil:
		return p.Nullable && len(k.enum) == 0
	case string:
		return (is("string") || p.XIntOrString) && k.inEnum(v) && k.validString(t)
	case int64:
		return (is("integer") || (p.XIntOrString && k.format == "")) && k.inEnum(v) && k.validInteger(t)
	case bool:
		return is("boolean") && k.inEnum(v)
	case []any:
		return is("array") && len(k.enum) == 0 && !p.UniqueItems && between(len(t), p.MinItems, p.MaxItems)
	case map[string]any:
		return is("object") && len(k.enum) == 0 && !isClosed(p) && between(len(t), p.MinProperties, p.MaxProperties) &&
			!slices.ContainsFunc(p.Required, func(name string) bool { _, ok := t[name]; return !ok })
	}
	return false
}

// isClosed reports whether a schema has additionalProperties: false.
func isClosed(p *JSONSchemaProps) bool {
	return p.AdditionalProperties != nil && !p.AdditionalProperties.Allows && p.AdditionalProperties.Schema == nil
}

// inEnum is for scalars.
func (k *keywords) inEnum(v any) bool { return len(k.enum) == 0 || slices.Contains(k.enum, v) }

func (k *keywords) validString(s string) bool {
	if p := k.props; !between(utf8.RuneCountInString(s), p.MinLength, p.MaxLength) {
		return false
	}
	if k.pattern != nil {
		if re, err := k.pattern(); err != nil || !re.MatchString(s) {
			return false
		}
	}
	return k.format == "" || formats{Registry: strfmt.Default}.Validates(k.format, s)
}

func (k *keywords) validInteger(n int64) bool {
	p := k.props
	small := func(f float64) bool { return f == math.Trunc(f) && f >= math.MinInt32 && f <= math.MaxInt32 }
	f := float64(n)
	return p.MultipleOf == nil && (small(f) || k.format != "int32") &&
		(p.Minimum == nil || (small(*p.Minimum) && (f > *p.Minimum || (f == *p.Minimum && !p.ExclusiveMinimum)))) &&
		(p.Maximum == nil || (small(*p.Maximum) && (f < *p.Maximum || (f == *p.Maximum && !p.ExclusiveMaximum))))
}

func between(n int, least, most *int64) bool {
	return (least == nil || int64(n) >= *least) && (most == nil || int64(n) <= *most)
}

// supportedFormat is a schema's format, or empty if it has no effect on the schema's type.
func supportedFormat(p *JSONSchemaProps) string {
	typed := *p
	if p.XIntOrString {
		typed.Type = ""
	}
	if knownFormat(&typed) {
		return p.Format
	}
	return ""
}

// levelSchema is openAPI without the schemas of properties and items.
func levelSchema(p *JSONSchemaProps, literal bool) *spec.Schema {
	level := *p
	level.Properties, level.Items = nil, nil
	if isClosed(p) { // only their names count
		level.Properties = make(map[string]JSONSchemaProps, len(p.Properties))
		for name := range p.Properties {
			level.Properties[name] = JSONSchemaProps{}
		}
	}
	s := openAPI(&level, literal)
	if isClosed(p) {
		s.AdditionalProperties = &spec.SchemaOrBool{}
	}
	return s
}

// openAPI converts the keywords that validate values to kube-openapi's form. Literal keeps unsupported formats and ignores
// x-kubernetes-int-or-string and additionalProperties, as kube-apiserver does when it validates a default.
func openAPI(p *JSONSchemaProps, literal bool) *spec.Schema {
	if p == nil {
		return nil
	}
	list := func(in []JSONSchemaProps) (out []spec.Schema) {
		for i := range in {
			out = append(out, *openAPI(&in[i], literal))
		}
		return out
	}
	s := &spec.Schema{SchemaProps: spec.SchemaProps{
		Nullable: p.Nullable, Format: supportedFormat(p), Required: p.Required, MultipleOf: p.MultipleOf, Pattern: p.Pattern,
		Maximum: p.Maximum, ExclusiveMaximum: p.ExclusiveMaximum, Minimum: p.Minimum, ExclusiveMinimum: p.ExclusiveMinimum,
		MaxLength: p.MaxLength, MinLength: p.MinLength, MaxItems: p.MaxItems, MinItems: p.MinItems, UniqueItems: p.UniqueItems,
		MaxProperties: p.MaxProperties, MinProperties: p.MinProperties,
		AllOf: list(p.AllOf), AnyOf: list(p.AnyOf), OneOf: list(p.OneOf), Not: openAPI(p.Not, literal),
	}}
	if literal {
		s.Format = p.Format
	}
	switch {
	case p.XIntOrString && !literal:
		s.Type = spec.StringOrArray{"integer", "string"}
	case p.Type != "":
		s.Type = spec.StringOrArray{p.Type}
	}
	for _, each := range p.Enum {
		if v, err := each.value(); err == nil {
			s.Enum = append(s.Enum, v)
		}
	}
	if p.Items != nil && p.Items.Schema != nil {
		s.Items = &spec.SchemaOrArray{Schema: openAPI(p.Items.Schema, literal)}
	}
	if isClosed(p) && !literal {
		s.AdditionalProperties = &spec.SchemaOrBool{}
	}
	if len(p.Properties) > 0 {
		s.Properties = make(map[string]spec.Schema, len(p.Properties))
	}
	for name, c := range p.Properties {
		s.Properties[name] = *openAPI(&c, literal)
	}
	return s
}
