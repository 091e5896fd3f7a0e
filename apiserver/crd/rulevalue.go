package crd

import (
	"fmt"
	"reflect"
	"time"

	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"k8s.io/kube-openapi/pkg/validation/strfmt"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
)

// celValue presents a JSON value to CEL rules without copying it. A value that does not fit its schema, which ratcheting may have
// let through, is an error for the rule that reads it.
func celValue(n *node, v any) ref.Val {
	if v == nil {
		if n.nullable {
			return types.NullValue
		}
		return types.NewErr("invalid data, got null for schema with nullable=false")
	}
	if n.intOrString { // regardless of its declared type
		switch t := v.(type) {
		case string:
			return types.String(t)
		case int64:
			return types.Int(t)
		}
		return types.NewErr("invalid data, expected XIntOrString value to be either a string or integer")
	}
	switch t := v.(type) {
	case map[string]any:
		if n.typ == "object" {
			return celObject{n.view(), t}
		}
	case []any:
		if n.typ == "array" && n.items != nil {
			return celList(n, t)
		}
	case string:
		if n.typ == "string" {
			return celString(n.props.Format, t)
		}
	case int64:
		if n.typ == "integer" {
			return types.Int(t)
		}
		if n.typ == "number" {
			return types.Double(t)
		}
	case float64:
		if n.typ == "number" {
			return types.Double(t)
		}
	case bool:
		if n.typ == "boolean" {
			return types.Bool(t)
		}
	}
	return mistyped(n, v)
}

// mistyped is a value that does not have the type of its schema, or whose schema has none.
func mistyped(n *node, v any) ref.Val {
	switch {
	case n.typ == "":
		return preserved{v}
	case n.typ == "object":
		return types.NewErr("invalid data, expected a map for the provided schema with type=object")
	case n.typ == "array":
		return types.NewErr("invalid data, expected an array for the provided schema with type=array")
	}
	return types.NewErr("invalid data, expected %s, got %T", map[string]string{"string": "string", "number": "float", "integer": "int", "boolean": "bool"}[n.typ], v)
}

// celString is a string as the type that its format stands for.
func celString(format, s string) ref.Val {
	switch format {
	case "byte":
		var data strfmt.Base64
		if err := data.UnmarshalText([]byte(s)); err != nil {
			return types.NewErr("Invalid byte formatted string %s: %v", s, err)
		}
		return types.Bytes(data)
	case "duration":
		d, err := strfmt.ParseDuration(s)
		if err != nil {
			return types.NewErr("Invalid duration %s: %v", s, err)
		}
		return types.Duration{Duration: d}
	case "date":
		t, err := time.Parse(time.DateOnly, s)
		if err != nil {
			return types.NewErr("Invalid date formatted string %s: %v", s, err)
		}
		return types.Timestamp{Time: t}
	case "date-time":
		t, err := strfmt.ParseDateTime(s)
		if err != nil {
			return types.NewErr("Invalid date-time formatted string %s: %v", s, err)
		}
		return types.Timestamp{Time: time.Time(t)}
	}
	return types.String(s)
}

// celObject is an object or a map.
type celObject struct {
	node   *node
	fields map[string]any
}

// Find looks up a field by the name that rules use. A property that is null counts as absent.
func (o celObject) Find(key ref.Val) (ref.Val, bool) {
	text, ok := key.(types.String)
	if !ok {
		return types.MaybeNoSuchOverloadErr(key), true
	}
	if name, ok := o.node.escaped[string(text)]; ok {
		return o.field(name)
	}
	return o.field(string(text))
}

func (o celObject) field(name string) (ref.Val, bool) {
	v, ok := o.fields[name]
	c := o.node.child(name)
	unset := !ok || c == nil || (v == nil && o.node.properties != nil)
	if unset {
		return nil, false
	}
	return celValue(c, v), true
}

// Get is Find for a field that must be present.
func (o celObject) Get(key ref.Val) ref.Val {
	if v, ok := o.Find(key); ok {
		return v
	}
	return types.ValOrErr(key, "no such key: %v", key)
}

// Contains implements the in operator.
func (o celObject) Contains(key ref.Val) ref.Val {
	v, ok := o.Find(key)
	if ok && types.IsError(v) {
		return v
	}
	return types.Bool(ok)
}

// Size counts all fields, including those without a schema.
func (o celObject) Size() ref.Val { return types.Int(len(o.fields)) }

// Iterator yields the names of the fields that have a schema.
func (o celObject) Iterator() traits.Iterator {
	var names []string
	for _, name := range sortedKeys(o.fields) {
		if o.node.child(name) == nil {
			continue
		}
		if escaped, ok := expr.Escape(name); ok && o.node.properties != nil {
			name = escaped
		}
		names = append(names, name)
	}
	return types.NewStringList(types.DefaultTypeAdapter, names).Iterator()
}

// Equal compares fields by their schemas, and those without one as JSON.
func (o celObject) Equal(other ref.Val) ref.Val {
	m, ok := other.(traits.Mapper)
	if !ok {
		return types.MaybeNoSuchOverloadErr(other)
	}
	if o.Size() != m.Size() {
		return types.False
	}
	var failed ref.Val
	for name, v := range o.fields {
		if o.node.child(name) == nil {
			twin, ok := other.(celObject)
			if !ok {
				return types.MaybeNoSuchOverloadErr(other)
			}
			if w, ok := twin.fields[name]; ok && !jsonvalue.Equal(v, w) {
				return types.False
			}
			continue
		}
		mine, has := o.field(name)
		theirs, found := m.Find(types.String(name))
		if has != found {
			return types.False
		}
		if !has {
			continue
		}
		if equal := mine.Equal(theirs); equal == types.False {
			return equal
		} else if equal != types.True {
			failed = equal
		}
	}
	if failed != nil {
		return failed
	}
	return types.True
}

// Type is map: the types of objects exist only in the type checker.
func (celObject) Type() ref.Type { return types.MapType }

// Value returns the JSON object.
func (o celObject) Value() any { return o.fields }

// ConvertToNative returns the JSON object.
func (o celObject) ConvertToNative(t reflect.Type) (any, error) {
	if t.Kind() != reflect.Map {
		return nil, fmt.Errorf("type conversion error from '%s' to '%s'", o.Type(), t)
	}
	return o.fields, nil
}

// ConvertToType supports map and type.
func (o celObject) ConvertToType(t ref.Type) ref.Val {
	switch t {
	case types.MapType:
		return o
	case types.TypeType:
		return types.MapType
	}
	return types.NewErr("type conversion error from '%s' to '%s'", o.Type(), t.TypeName())
}

// preserved is a value without a type. Rules can only compare it, as a part of its parent.
type preserved struct{ v any }

// Equal compares as JSON.
func (p preserved) Equal(other ref.Val) ref.Val {
	return types.Bool(jsonvalue.Equal(p.v, other.Value()))
}

// Type is unknown.
func (preserved) Type() ref.Type { return types.UnknownType }

// Value returns the JSON value.
func (p preserved) Value() any { return p.v }

// ConvertToNative always fails.
func (preserved) ConvertToNative(t reflect.Type) (any, error) {
	return nil, fmt.Errorf("type conversion to '%s' not supported for values preserved by x-kubernetes-preserve-unknown-fields", t)
}

// ConvertToType always fails.
func (preserved) ConvertToType(t ref.Type) ref.Val {
	return types.NewErr("type conversion to '%s' not supported for values preserved by x-kubernetes-preserve-unknown-fields", t.TypeName())
}
