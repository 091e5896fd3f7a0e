package crd

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// defaulter applies default tags to Go values. For each struct type it has the fields, by index, that have a default
// or contain one; the value is the default in JSON, or nil.
type defaulter map[reflect.Type]map[int][]byte

func (d defaulter) add(f *structField, value []byte) {
	if d[f.owner] == nil {
		d[f.owner] = map[int][]byte{}
	}
	d[f.owner][f.Index[0]] = value
}

// descend records a field if its type contains defaults.
func (d defaulter) descend(f *structField) {
	t := f.Type
	hasElem := []reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}
	for specialSchema(t) == nil && slices.Contains(hasElem, t.Kind()) {
		t = t.Elem()
	}
	if d[t] != nil {
		d.add(f, nil)
	}
}

// apply replaces the zero values in v that have a default.
func (d defaulter) apply(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		d.apply(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			d.apply(v.Index(i))
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			elem := reflect.New(v.Type().Elem()).Elem()
			elem.Set(v.MapIndex(key))
			d.apply(elem)
			v.SetMapIndex(key, elem)
		}
	case reflect.Struct:
		for i, value := range d[v.Type()] {
			f := v.Field(i)
			if value != nil && f.IsZero() {
				_ = json.Unmarshal(value, f.Addr().Interface()) // addDefault has decoded it before
			}
			d.apply(f)
		}
	}
}

// addDefault records a field's default, and rejects one that cannot work or that would replace a valid value.
func (b *schemaBuilder) addDefault(p *JSONSchemaProps, f *structField) error {
	if p.Default == nil {
		b.defaults.descend(f)
		return nil
	}
	decoded := reflect.New(f.Type)
	if err := json.Unmarshal(p.Default.Raw, decoded.Interface()); err != nil {
		return fmt.Errorf("tag default: %w", err)
	}
	p.Nullable = false
	b.defaults.add(f, p.Default.Raw)
	encodesEmpty := f.omitZero || !f.omitEmpty
	switch kind := f.Type.Kind(); {
	case kind == reflect.Pointer, kind == reflect.Interface, decoded.Elem().IsZero():
	case kind == reflect.Bool:
		return errors.New("tag default: the field could never be false: make it a *bool")
	case (kind == reflect.Slice || kind == reflect.Map) && encodesEmpty:
	case !f.omitted() || b.satisfies(p, emptyJSON(f.Type)):
		return fmt.Errorf("tag default: it would replace an explicit %s, which the Go type cannot tell from an absent field: "+
			"make the field a pointer, or add omitzero and a tag that excludes that value", emptyJSON(f.Type))
	}
	return nil
}

// emptyJSON returns the JSON of a type's empty value.
func emptyJSON(t reflect.Type) []byte {
	v := reflect.New(t)
	switch t.Kind() {
	case reflect.Slice:
		v.Elem().Set(reflect.MakeSlice(t, 0, 0))
	case reflect.Map:
		v.Elem().Set(reflect.MakeMap(t))
	}
	data, _ := json.Marshal(v.Interface()) // nil satisfies no schema
	return data
}

// exportStruct makes a CRD treat an absent struct as the Go type does, which has its zero value then. That value
// becomes the default if it is valid. Otherwise exportStruct reports that the field is required.
func (b *schemaBuilder) exportStruct(p *JSONSchemaProps, f *structField) (required bool) {
	plainStruct := f.Type.Kind() == reflect.Struct && p.Type == "object" && p.Default == nil && !f.upstream()
	if !plainStruct || (f.omitZero && b.defaults[f.Type] == nil) {
		return false
	}
	if f.path == ".spec" && !f.omitZero && len(p.Required) > 0 { // see kind.Kind.Lacking
		return true
	}
	zero := reflect.New(f.Type)
	b.defaults.apply(zero)
	data, err := json.Marshal(zero.Interface())
	if err != nil || !b.satisfies(p, data) {
		return true
	}
	if string(data) != "{}" {
		p.Default = &JSON{Raw: data}
	}
	return false
}
