package expr

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"google.golang.org/protobuf/types/known/structpb"
)

// The types whose values expressions may make: parts of a Kubernetes object, named by where they stand in it (Object.spec.template), and
// steps of a JSON patch.
const (
	madeObject = "Object"
	madePatch  = "JSONPatch"
)

// ObjectType is the type of an expression that makes an object.
func ObjectType() *cel.Type { return cel.ObjectType(madeObject) }

// PatchType is the type of an expression that makes a JSON patch: a list of steps.
func PatchType() *cel.Type { return cel.ListType(cel.ObjectType(madePatch)) }

// makers is a provider that also knows the types that can be made.
type makers struct{ types.Provider }

func makes(name string) bool {
	return name == madePatch || name == madeObject || strings.HasPrefix(name, madeObject+".")
}

// FindStructType tells a type.
func (m makers) FindStructType(name string) (*types.Type, bool) {
	if makes(name) {
		return types.NewTypeTypeWithParam(types.NewObjectType(name)), true
	}
	return m.Provider.FindStructType(name)
}

// FindStructFieldNames tells the fields of a patch's step. Those of objects are not known here.
func (m makers) FindStructFieldNames(name string) ([]string, bool) {
	switch {
	case name == madePatch:
		return []string{"op", "from", "path", "value"}, true
	case makes(name):
		return nil, true
	}
	return m.Provider.FindStructFieldNames(name)
}

// FindStructFieldType tells the type of a field: any, for those of objects.
func (m makers) FindStructFieldType(name, field string) (*types.FieldType, bool) {
	if !makes(name) {
		return m.Provider.FindStructFieldType(name, field)
	}
	t := types.DynType
	if name == madePatch {
		switch field {
		case "op", "from", "path":
			t = types.StringType
		case "value":
		default:
			return nil, false
		}
	}
	return &types.FieldType{
		Type: t,
		IsSet: func(target any) bool {
			fields, _ := target.(map[string]ref.Val)
			return fields[field] != nil
		},
		GetFrom: func(target any) (any, error) {
			if fields, ok := target.(map[string]ref.Val); ok && fields[field] != nil {
				return fields[field], nil
			}
			return nil, fmt.Errorf("no such key: %s", field)
		},
	}, true
}

// NewValue makes a value.
func (m makers) NewValue(name string, fields map[string]ref.Val) ref.Val {
	if name == madePatch {
		for _, field := range []string{"op", "from", "path"} {
			if v := fields[field]; v != nil && v.Type() != types.StringType {
				return types.NewErr("unexpected type %T for JSONPatchType '%s' field", v.Value(), field)
			}
		}
	}
	if makes(name) {
		return &made{types.NewObjectType(name), fields}
	}
	return m.Provider.NewValue(name, fields)
}

// made is a value that an expression has made.
type made struct {
	of     *types.Type
	fields map[string]ref.Val
}

var _ traits.Zeroer = (*made)(nil)

// IsZeroValue reports whether no field is set.
func (v *made) IsZeroValue() bool { return len(v.fields) == 0 }

// Type is the value's type.
func (v *made) Type() ref.Type { return v.of }

// Value are the fields.
func (v *made) Value() any { return v.fields }

// ConvertToNative converts an object to a map[string]any or a JSON value of protobuf.
func (v *made) ConvertToNative(t reflect.Type) (any, error) {
	asMap := t == reflect.TypeFor[map[string]any]()
	if v.of.TypeName() == madePatch || !asMap && t != reflect.TypeFor[*structpb.Value]() {
		return nil, fmt.Errorf("cannot convert to native type: %v", t)
	}
	object, err := convertFields(v.fields)
	if err != nil || asMap {
		return object, err
	}
	return structpb.NewValue(object)
}

func convertFields(fields map[string]ref.Val) (map[string]any, error) {
	out := make(map[string]any, len(fields))
	for name, field := range fields {
		var err error
		if out[name], err = convertField(field, true); err != nil {
			return nil, fmt.Errorf("fail to convert field %q: %w", name, err)
		}
	}
	return out, nil
}

// convertField converts as little as kube-apiserver does, so that the same mutations fail. A null, a timestamp or a quantity keeps its Go type,
// which no schema accepts. So does a list or map literal directly within another one, for which descend is false.
func convertField(v ref.Val, descend bool) (any, error) {
	value := v.Value()
	if !descend {
		return detach(value)
	}
	var err error
	switch v := v.(type) {
	case traits.Lister:
		_, literal := value.([]ref.Val)
		out := []any{}
		for it := v.Iterator(); it.HasNext() == types.True; {
			item, err := convertField(it.Next(), !literal)
			if err != nil {
				return nil, err
			}
			out = append(out, item)
		}
		return out, nil
	case traits.Mapper:
		_, literal := value.(map[ref.Val]ref.Val)
		out := map[string]any{}
		for it := v.Iterator(); it.HasNext() == types.True; {
			key := it.Next()
			name, ok := key.(types.String)
			if !ok {
				return nil, fmt.Errorf("map key %q is of type %T, not string", key, key)
			}
			if out[string(name)], err = convertField(v.Get(key), !literal); err != nil {
				return nil, err
			}
		}
		return out, nil
	case *types.Optional:
		if v.HasValue() {
			return convertField(v.GetValue(), true)
		}
	}
	return detach(value)
}

// detach converts the objects in a Go value and copies its JSON containers, which may belong to a cached parameter.
func detach(value any) (_ any, err error) {
	switch value := value.(type) {
	case map[string]ref.Val:
		return convertFields(value)
	case map[string]any:
		out := make(map[string]any, len(value))
		for name, item := range value {
			if out[name], err = detach(item); err != nil {
				return nil, err
			}
		}
		return out, nil
	case []any:
		out := make([]any, len(value))
		for i, item := range value {
			if out[i], err = detach(item); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	return value, nil
}

// ConvertToType converts to the type itself, and to the type's type.
func (v *made) ConvertToType(t ref.Type) ref.Val {
	switch t.TypeName() {
	case v.of.TypeName():
		return v
	case types.TypeType.TypeName():
		return v.of
	}
	return types.NewErr("type conversion error from '%s' to '%s'", v.of.TypeName(), t.TypeName())
}

// Equal compares type and fields.
func (v *made) Equal(other ref.Val) ref.Val {
	o, ok := other.(*made)
	if !ok || o.of.TypeName() != v.of.TypeName() || len(o.fields) != len(v.fields) {
		return types.False
	}
	for name, a := range v.fields {
		if b := o.fields[name]; b == nil || a.Equal(b) != types.True {
			return types.False
		}
	}
	return types.True
}

// escapes is jsonpatch.escapeKey: a key as a part of a patch's path.
func escapes() cel.EnvOption {
	replacer := strings.NewReplacer("/", "~1", "~", "~0")
	return cel.Function("jsonpatch.escapeKey", cel.Overload("string_jsonpatch_escapeKey_string", []*cel.Type{cel.StringType}, cel.StringType,
		cel.UnaryBinding(onText(func(s string) ref.Val { return types.String(replacer.Replace(s)) }))))
}
