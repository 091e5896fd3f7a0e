package kind

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// encodable finds fields that JSON cannot write or read back. The error names each field and suggests a fix. within holds the enclosing
// types, so that a recursive type is checked only once.
func encodable(t reflect.Type, path string, within []reflect.Type) error {
	if slices.Contains(within, t) || strings.HasPrefix(t.PkgPath(), "k8s.io/") || encodesItself(t) {
		return nil
	}
	within = append(within[:len(within):len(within)], t)
	switch t.Kind() {
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return fmt.Errorf("%s: JSON has no %s: leave the field out with the tag `json:\"-\"`, or give its type MarshalJSON and UnmarshalJSON", path, t)
	case reflect.Interface:
		if t.NumMethod() > 0 {
			return fmt.Errorf("%s: %s can't be read back from JSON: use a type that is no interface, or any", path, t)
		}
	case reflect.Map:
		if k := t.Key(); !textKey(k) {
			return fmt.Errorf("%s: %s is no key of a JSON object: use strings, whole numbers or a type with MarshalText and UnmarshalText", path, k)
		}
		return encodable(t.Elem(), path+"[]", within)
	case reflect.Pointer:
		return encodable(t.Elem(), path, within)
	case reflect.Slice, reflect.Array:
		return encodable(t.Elem(), path+"[]", within)
	case reflect.Struct:
		var problems []error
		for i := range t.NumField() {
			f := t.Field(i)
			encoded := f.Tag.Get("json") != "-" && (f.IsExported() || (f.Anonymous && f.Type.Kind() == reflect.Struct))
			if encoded {
				problems = append(problems, encodable(f.Type, strings.TrimPrefix(path+"."+f.Name, "."), within))
			}
		}
		return errors.Join(problems...)
	}
	return nil
}

func encodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Marshaler]()) || p.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// textKey reports whether JSON writes and reads a type as the key of an object.
func textKey(t reflect.Type) bool {
	if v := reflect.New(t).Elem(); v.Kind() == reflect.String || v.CanInt() || v.CanUint() {
		return true
	}
	return t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) && reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}
