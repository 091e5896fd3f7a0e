package client

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
)

// WithZero makes [Typed.Apply] and [Typed.ApplyStatus] send the fields at these paths, such as "spec.paused", even if
// they are 0, false or empty. A path consists of JSON field names, and cannot lead into a list or a map.
func WithZero(paths ...string) Option {
	return func(r *Request) { r.zeros = append(r.zeros, paths...) }
}

// addZero adds the zero value of the field at path to a configuration of the struct type t, unless it has a value there.
func addZero(configuration map[string]any, t reflect.Type, path string) error {
	name, rest, deeper := strings.Cut(path, ".")
	f, ok := jsonField(t, name)
	if !ok {
		return fmt.Errorf("%v has no field %q", t, name)
	}
	for t = f.Type; t.Kind() == reflect.Pointer; {
		t = t.Elem()
	}
	if deeper {
		if configuration[name] == nil {
			configuration[name] = map[string]any{}
		}
		inner, _ := configuration[name].(map[string]any)
		if inner == nil || t.Kind() != reflect.Struct {
			return fmt.Errorf("the field %q is not a struct", name)
		}
		return addZero(inner, t, rest)
	}
	if _, ok := configuration[name]; ok {
		return nil
	}
	switch zero := reflect.New(t); {
	case marshals(zero.Interface()):
		configuration[name] = zero.Interface()
	case t.Kind() == reflect.Slice:
		configuration[name] = reflect.MakeSlice(t, 0, 0).Interface()
	case t.Kind() == reflect.Map, t.Kind() == reflect.Struct:
		configuration[name] = json.RawMessage("{}")
	case strings.Contains(f.Tag.Get("json"), ",string") && quotable(zero.Elem()):
		configuration[name] = quoted{zero.Interface()}
	default:
		configuration[name] = zero.Interface()
	}
	return nil
}

// jsonField finds a field of a struct, or of those that it embeds, by its name in JSON.
func jsonField(t reflect.Type, name string) (reflect.StructField, bool) {
	for i := range t.NumField() {
		f := t.Field(i)
		tagged, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		named := (tagged == name && name != "") || (tagged == "" && f.Name == name)
		switch {
		case f.Anonymous && tagged == "" && inner.Kind() == reflect.Struct:
			if found, ok := jsonField(inner, name); ok {
				return found, true
			}
		case f.IsExported() && tagged != "-" && named:
			return f, true
		}
	}
	return reflect.StructField{}, false
}
