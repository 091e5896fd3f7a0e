package client

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// WithZero makes [Typed.Apply] and [Typed.ApplyStatus] send the fields at these paths, such as "spec.paused", even if
// they are 0, false or empty. A path consists of JSON field names, without indexes or keys: in a list or a map, it means
// the field of each item.
func WithZero(paths ...string) Option {
	return func(r *Request) { r.zeros = append(r.zeros, paths...) }
}

// place is where a value is in an object.
type place struct {
	path    string // as for WithZero
	atomic  bool   // the value is in one that an apply replaces as a whole, so a field that is left out becomes zero too
	omitted bool   // a zero value here is left out
}

// of returns the place of a field of the struct at p.
func (p place) of(owner reflect.Type, f reflect.StructField, name string) place {
	t := indirect(f.Type)
	keyed := f.Tag.Get("listMapKeys") != "" || f.Tag.Get("patchMergeKey") != ""
	atomicList := t.Kind() == reflect.Slice && !keyed
	return place{
		path:    strings.TrimPrefix(p.path+"."+name, "."),
		atomic:  p.atomic || atomicList || f.Tag.Get("mapType") == "atomic",
		omitted: p.omitted || strings.HasPrefix(owner.PkgPath(), "k8s.io/"), // the application cannot change those tags
	}
}

// hasExplicitZero reports whether the zero value of a type is a value in JSON, unlike null or a struct, whose fields count instead.
func hasExplicitZero(t reflect.Type) bool {
	if zero := reflect.New(t).Interface(); marshals(zero) {
		data, err := json.Marshal(zero)
		return err == nil && string(data) != "null"
	}
	return !slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map, reflect.Struct}, t.Kind())
}

// checkZeros rejects the ambiguous zero values that an apply to a subresource would send.
func (e *encoder) checkZeros(subresource string) error {
	var paths []string
	for _, path := range slices.Compact(slices.Sorted(slices.Values(e.ambiguous))) {
		if isApplied(path, subresource) {
			paths = append(paths, strconv.Quote(path))
		}
	}
	if len(paths) == 0 {
		return nil
	}
	return fmt.Errorf("a zero value in a field without omitempty may be a value or an omission: to apply it, pass client.WithZero(%s); "+
		"to leave the field alone, make it a pointer, add omitempty, or use Mutate", strings.Join(paths, ", "))
}

// addZero adds the zero value of the field at path to a configuration of the struct type t, unless it has a value there. It creates the
// structs on the way, but no items of lists and maps.
func addZero(configuration map[string]any, t reflect.Type, path string) error {
	name, rest, deeper := strings.Cut(path, ".")
	f, ok := jsonField(t, name)
	if !ok {
		return fmt.Errorf("%v has no field %q", t, name)
	}
	if !deeper {
		if _, ok := configuration[name]; !ok {
			configuration[name] = zeroOf(f)
		}
		return nil
	}

	for t = indirect(f.Type); t.Kind() == reflect.Slice || t.Kind() == reflect.Map; t = indirect(t.Elem()) {
		configuration = map[string]any{} // the encoder has added the zero to each item, so the path is only checked
	}
	if configuration[name] == nil {
		configuration[name] = map[string]any{}
	}
	inner, _ := configuration[name].(map[string]any)
	if inner == nil || t.Kind() != reflect.Struct {
		return fmt.Errorf("the field %q is not a struct", name)
	}
	return addZero(inner, t, rest)
}

// zeroOf returns the zero value of a field, or of what it points to, for a configuration.
func zeroOf(f reflect.StructField) any {
	t := indirect(f.Type)
	switch zero := reflect.New(t); {
	case marshals(zero.Interface()):
		return zero.Interface()
	case t.Kind() == reflect.Slice:
		return reflect.MakeSlice(t, 0, 0).Interface()
	case t.Kind() == reflect.Map, t.Kind() == reflect.Struct:
		return map[string]any{}
	case strings.Contains(f.Tag.Get("json"), ",string") && quotable(zero.Elem()):
		return quoted{zero.Interface()}
	default:
		return zero.Interface()
	}
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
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
