package yamlfiletest

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// Fields returns the sorted paths of all values in the JSON form of T, such as users.user.token. Lists and maps add nothing to a path.
func Fields[T any]() []string {
	return slices.Sorted(slices.Values(fields(reflect.TypeFor[T](), "")))
}

func fields(t reflect.Type, path string) []string {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return []string{path}
	}
	var out []string
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name != "-" && field.IsExported() {
			out = append(out, fields(field.Type, strings.Trim(path+"."+name, "."))...)
		}
	}
	return out
}
