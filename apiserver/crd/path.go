package crd

import "strings"

// names are the fields of a simple path such as .spec.replicas.
func names(path string) []string { return strings.Split(strings.TrimPrefix(path, "."), ".") }

// get reads what a path of names leads to.
func get(object map[string]any, names []string) (any, bool) {
	var v any = object
	for _, name := range names {
		m, ok := v.(map[string]any)
		if !ok {
			return nil, false
		}
		if v, ok = m[name]; !ok {
			return nil, false
		}
	}
	return v, true
}

// set puts a value where a path of names leads, making the objects on the way.
func set(object map[string]any, names []string, value any) {
	for _, name := range names[:len(names)-1] {
		next, ok := object[name].(map[string]any)
		if !ok {
			next = map[string]any{}
			object[name] = next
		}
		object = next
	}
	object[names[len(names)-1]] = value
}
