package crd

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	kresource "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/internal/kubernetes/structtags"
)

// The strings that time.ParseDuration and resource.ParseQuantity accept.
const (
	durationPattern = `^[-+]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))+)$`
	quantityPattern = `^[-+]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$`
)

// schemaBuilder derives one version of a CRD from a Go type and its struct tags.
type schemaBuilder struct {
	version  DefinitionVersion
	scale    ScaleSubresource
	defaults defaulter
	above    []reflect.Type // the structs that are being walked

	export    bool // the schema is for a CRD
	satisfies func(p *JSONSchemaProps, value []byte) bool
}

// structField is a field of a struct as it appears in JSON.
type structField struct {
	reflect.StructField
	owner     reflect.Type
	path      string // such as .spec.size; empty in a list or a map
	omitEmpty bool
	omitZero  bool
}

// omitted reports whether the field's zero value is left out of JSON.
func (f *structField) omitted() bool {
	return f.omitZero || (f.omitEmpty && f.Type.Kind() != reflect.Struct)
}

// upstream reports whether Kubernetes declares the field, so that the application cannot change its tags.
func (f *structField) upstream() bool { return strings.HasPrefix(f.owner.PkgPath(), "k8s.io/") }

// root returns the schema of an object's type, without apiVersion, kind and metadata.
func (b *schemaBuilder) root(t reflect.Type) (*JSONSchemaProps, error) {
	p, err := b.structure(t, ".")
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(p.Properties, func(name string, _ JSONSchemaProps) bool { return isMeta(name) })
	p.Required = slices.DeleteFunc(p.Required, func(name string) bool { return isMeta(name) || name == "status" })
	return p, nil
}

// structure returns the schema of a struct. prefix is the path of its fields without their names, or empty.
func (b *schemaBuilder) structure(t reflect.Type, prefix string) (*JSONSchemaProps, error) {
	if slices.Contains(b.above, t) {
		return nil, fmt.Errorf("%v contains itself: such types have no structural schema", t)
	}
	b.above = append(b.above, t)
	defer func() { b.above = b.above[:len(b.above)-1] }()
	p := &JSONSchemaProps{Type: "object", Properties: map[string]JSONSchemaProps{}}
	var errs []error
	for i := range t.NumField() {
		errs = append(errs, b.field(p, &structField{StructField: t.Field(i), owner: t}, prefix))
	}
	return p, errors.Join(errs...)
}

// field adds a field to the schema of its struct.
func (b *schemaBuilder) field(into *JSONSchemaProps, f *structField, prefix string) error {
	tags, err := structtags.Parse(f.Tag)
	if err != nil {
		return fmt.Errorf("%s: %w", f.Name, err)
	}
	name, rest, _ := strings.Cut(f.Tag.Get("json"), ",")
	options, inner := strings.Split(rest, ","), indirect(f.Type)
	embedded := f.Anonymous && inner.Kind() == reflect.Struct
	hidden := f.Tag.Get("json") == "-" || (!f.IsExported() && !embedded)
	inline := embedded && name == ""
	notProperty := hidden || inline || (prefix == "." && isMeta(name))
	if notProperty {
		if len(tags) > 0 {
			return fmt.Errorf("%s: tag %s: the field is not a property of the schema", f.Name, sortedKeys(tags)[0])
		}
		if hidden || !inline {
			return nil
		}
		return b.embed(into, f, prefix)
	}
	if name == "" {
		name = f.Name
	}
	if prefix != "" {
		f.path = prefix + name
	}
	f.omitEmpty, f.omitZero = slices.Contains(options, "omitempty"), slices.Contains(options, "omitzero")
	p, err := b.value(f.Type, f.path)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if slices.Contains(options, "string") && specialSchema(inner) == nil && slices.Contains([]string{"integer", "number", "boolean"}, p.Type) {
		p = &JSONSchemaProps{Type: "string", Nullable: p.Nullable}
	}
	if f.omitted() && b.export {
		// A CRD should drop a null, as decoding does. But server-side apply leaves a null where it removes the last
		// item of a list or an object, and kube-apiserver validates that null.
		p.Nullable = p.Type == "array" || p.Type == "object"
	}
	if err := errors.Join(applyTags(p, f, tags), b.addDefault(p, f), b.addVersionTags(p, f, tags)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	required := !f.omitEmpty && !f.omitZero && f.Type.Kind() != reflect.Pointer && p.Default == nil && f.path != ".spec"
	if !required && b.export {
		required = b.exportStruct(p, f)
	}
	requiredInCRD := required && b.export
	if requiredInCRD && needsItems(p) && !strings.HasPrefix(f.path, ".status.") { // see fillNulls
		p.Nullable = false
	}
	if required {
		into.Required = append(into.Required, name)
	}
	into.Properties[name] = *p
	return nil
}

// embed adds the fields of an embedded struct.
func (b *schemaBuilder) embed(into *JSONSchemaProps, f *structField, prefix string) error {
	inner, err := b.structure(indirect(f.Type), prefix)
	if err != nil {
		return err
	}
	b.defaults.descend(f)
	for name, p := range inner.Properties {
		if _, shadowed := into.Properties[name]; !shadowed {
			into.Properties[name] = p
		}
	}
	if f.Type.Kind() != reflect.Pointer {
		into.Required = append(into.Required, inner.Required...)
	}
	return nil
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// value returns the schema of a type. path is where its values are, or empty.
func (b *schemaBuilder) value(t reflect.Type, path string) (*JSONSchemaProps, error) {
	if t.Kind() == reflect.Pointer {
		p, err := b.value(t.Elem(), path)
		if p != nil {
			p.Nullable = true
		}
		return p, err
	}
	if p := specialSchema(t); p != nil {
		return p, nil
	}
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.String:
		return &JSONSchemaProps{Type: "string"}, nil
	case t.Kind() == reflect.Bool:
		return &JSONSchemaProps{Type: "boolean"}, nil
	case zero.CanFloat():
		return &JSONSchemaProps{Type: "number"}, nil
	case zero.CanInt(), zero.CanUint():
		return integerSchema(t.Bits(), zero.CanUint()), nil
	case t.Kind() == reflect.Struct && path == "":
		return b.structure(t, "")
	case t.Kind() == reflect.Struct:
		return b.structure(t, path+".")
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 && specialSchema(t.Elem()) == nil:
		return &JSONSchemaProps{Type: "string", Format: "byte", Nullable: true}, nil
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		elem, err := b.value(t.Elem(), "")
		return &JSONSchemaProps{Type: "array", Items: &SchemaOrArray{Schema: elem}, Nullable: true}, err
	case t.Kind() == reflect.Map:
		elem, err := b.value(t.Elem(), "")
		return &JSONSchemaProps{Type: "object", AdditionalProperties: &SchemaOrBool{Allows: true, Schema: elem}, Nullable: true}, err
	}
	return anything(), nil
}

// integerSchema admits only what the Go type can hold, so that a CRD stores nothing that its controller cannot decode.
func integerSchema(bits int, unsigned bool) *JSONSchemaProps {
	p := &JSONSchemaProps{Type: "integer"}
	switch {
	case unsigned && bits == 64:
		p.Minimum = new(0.0)
	case unsigned:
		p.Minimum, p.Maximum = new(0.0), new(math.Exp2(float64(bits))-1)
	case bits < 64:
		p.Minimum, p.Maximum = new(-math.Exp2(float64(bits-1))), new(math.Exp2(float64(bits-1))-1)
	}
	return p
}

func anything() *JSONSchemaProps {
	return &JSONSchemaProps{XPreserveUnknownFields: new(true), Nullable: true}
}

// specialSchema returns the schema of a type that encodes itself or that Kubernetes validates, and nil for the others.
func specialSchema(t reflect.Type) *JSONSchemaProps {
	switch t {
	case reflect.TypeFor[metav1.Time](), reflect.TypeFor[metav1.MicroTime](), reflect.TypeFor[time.Time]():
		return &JSONSchemaProps{Type: "string", Format: "date-time", Nullable: true}
	case reflect.TypeFor[intstr.IntOrString]():
		return &JSONSchemaProps{XIntOrString: true}
	case reflect.TypeFor[kresource.Quantity]():
		return &JSONSchemaProps{XIntOrString: true, Pattern: quantityPattern}
	case reflect.TypeFor[metav1.Duration]():
		return &JSONSchemaProps{Type: "string", Pattern: durationPattern}
	case reflect.TypeFor[json.Number]():
		return &JSONSchemaProps{Type: "number"}
	case reflect.TypeFor[metav1.Condition]():
		return conditionSchema()
	}
	switch reflect.New(t).Interface().(type) {
	case json.Marshaler:
		return anything()
	case encoding.TextMarshaler:
		return &JSONSchemaProps{Type: "string"}
	}
	return nil
}

// conditionSchema follows the validation markers of metav1.Condition.
func conditionSchema() *JSONSchemaProps {
	return &JSONSchemaProps{
		Type: "object", Required: []string{"type", "status", "lastTransitionTime", "reason", "message"},
		Properties: map[string]JSONSchemaProps{
			"type": {
				Type: "string", MaxLength: new(int64(316)),
				Pattern: `^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$`,
			},
			"status":             {Type: "string", Enum: []JSON{{Raw: []byte(`"True"`)}, {Raw: []byte(`"False"`)}, {Raw: []byte(`"Unknown"`)}}},
			"observedGeneration": {Type: "integer", Minimum: new(0.0)},
			"lastTransitionTime": {Type: "string", Format: "date-time"},
			"reason":             {Type: "string", MinLength: new(int64(1)), MaxLength: new(int64(1024)), Pattern: `^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$`},
			"message":            {Type: "string", MaxLength: new(int64(32768))},
		},
	}
}

// isConditions reports whether t is a list of metav1.Condition.
func isConditions(t reflect.Type) bool {
	t = indirect(t)
	return t.Kind() == reflect.Slice && indirect(t.Elem()) == reflect.TypeFor[metav1.Condition]()
}
