package vary

import (
	"maps"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/util/json"
)

// Object is a JSON tree in which whole numbers are int64.
type Object = map[string]any

// item is the step from a list to its first item. Every other step is a key.
const item = "[]"

// get returns the value below v, or nil.
func get(v any, steps ...string) any {
	for _, step := range steps {
		if list, _ := v.([]any); step == item && len(list) > 0 {
			v = list[0]
			continue
		}
		object, _ := v.(Object)
		v = object[step]
	}
	return v
}

// collect is like get, but follows every item of a list.
func collect(v any, steps []string) (found []any) {
	switch {
	case v == nil:
		return nil
	case len(steps) == 0:
		return []any{v}
	case steps[0] != item:
		return collect(get(v, steps[0]), steps[1:])
	}
	list, _ := v.([]any)
	for _, e := range list {
		found = append(found, collect(e, steps[1:])...)
	}
	return found
}

// with returns v with a value set or, if it is nil, removed. The result shares what is unchanged with v.
func with(v, value any, steps ...string) any {
	if len(steps) == 0 {
		return value
	}
	value = with(get(v, steps[0]), value, steps[1:]...)
	if steps[0] == item {
		list, _ := v.([]any)
		out := []any{}
		if value != nil {
			out = append(out, value)
		}
		return append(out, list[min(1, len(list)):]...)
	}
	object, _ := v.(Object)
	out := Object{}
	maps.Copy(out, object)
	out[steps[0]] = value
	if value == nil {
		delete(out, steps[0])
	}
	return out
}

// convert copies a value through JSON.
func convert(from, to any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, to)
}

// encode returns the JSON of a JSON tree, which cannot fail.
func encode(v any) string {
	data, _ := json.Marshal(v)
	return string(data)
}

func contains(list []any, v any) bool {
	return slices.ContainsFunc(list, func(e any) bool { return reflect.DeepEqual(e, v) })
}

func keys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func first[T any](list []T, n int) []T { return list[:min(n, len(list))] }
