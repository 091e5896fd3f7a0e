package agents

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// stringField returns a function that locates the string at a JSON path, such as spec.machine, in objects of a Go type.
func stringField(object reflect.Type, path string) (func(kind.Instance) *string, error) {
	names := strings.Split(path, ".")
	if names[0] == "" || names[0] == "status" || names[0] == "metadata" {
		return nil, fmt.Errorf("%q, want a path outside status and metadata, such as spec.machine", path)
	}
	var index []int
	t := object.Elem()
	for _, name := range names {
		if t.Kind() != reflect.Struct {
			return nil, fmt.Errorf("%q leads through a %s, want only structs", path, t)
		}
		at := jsonField(t, name)
		if at == nil {
			return nil, fmt.Errorf("%q: %s has no field with the JSON name %q", path, t, name)
		}
		index, t = append(index, at...), t.FieldByIndex(at).Type
	}
	if t != reflect.TypeFor[string]() {
		return nil, fmt.Errorf("%q is a %s, want a string", path, t)
	}
	return func(obj kind.Instance) *string {
		return reflect.ValueOf(obj).Elem().FieldByIndex(index).Addr().Interface().(*string)
	}, nil
}

// jsonField returns the index of the field with a JSON name, in a struct or one that it embeds, or nil.
func jsonField(t reflect.Type, name string) []int {
	var embedded []int
	for i := range t.NumField() {
		f := t.Field(i)
		tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		named := tag == name || (tag == "" && f.Name == name)
		switch {
		case f.Anonymous && tag == "" && f.Type.Kind() == reflect.Struct:
			if at := jsonField(f.Type, name); at != nil && embedded == nil {
				embedded = append([]int{i}, at...)
			}
		case f.IsExported() && name != "" && named:
			return []int{i}
		}
	}
	return embedded
}
