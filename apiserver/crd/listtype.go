package crd

import (
	"encoding/json"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// validateListTypes finds duplicates in sets and map lists. Old is nil on create. If it has a duplicate anywhere, v may have any.
func validateListTypes(n *node, v, old any) field.ErrorList {
	var errs field.ErrorList
	walk(n, newTrail(), v, func(n *node) bool { return n.hasSets }, func(n *node, at trail, v any) {
		list, ok := v.([]any)
		checkUnique := ok && len(errs) < maxValueErrors && (n.listType == listSet || n.listType == listMap)
		if checkUnique {
			errs = append(errs, duplicates(n, at, list)...)
		}
	})
	if len(errs) > 0 && old != nil && len(validateListTypes(n, old, nil)) > 0 {
		return nil
	}
	return errs
}

// duplicates reports the second occurrence of each value or key in one list.
func duplicates(n *node, at trail, list []any) (errs field.ErrorList) {
	// An item of a map list that is not an object has no key to compare. That is an error even in a list of one.
	for i, each := range list {
		if _, ok := each.(map[string]any); n.listType == listMap && each != nil && !ok {
			return field.ErrorList{field.Invalid(at.index(i).path(nil), each, "must be an object for an array of list-type map")}
		}
	}
	if len(list) < 2 {
		return nil
	}

	type encoded string // distinct from a string item with the same text
	times := make(map[any]int, len(list))
	for i, each := range list {
		// An item of a set is identified by its value, and one of a map list by its key fields. An absent field differs from a null one.
		shown, id := each, each
		if n.listType == listMap {
			object, _ := each.(map[string]any)
			key := make(map[string]any, len(n.keys))
			for _, k := range n.keys {
				if v, ok := object[k]; ok {
					key[k] = v
				}
			}
			shown, id = key, key
			if len(n.keys) == 1 && len(key) == 1 {
				id = key[n.keys[0]] // the usual case, which avoids the encoding below
			}
		}

		// Maps and slices cannot be keys of a Go map. Their JSON can, and is canonical because Marshal sorts the keys.
		switch id.(type) {
		case nil, string, int64, float64, bool:
		default:
			data, err := json.Marshal(id)
			if err != nil {
				continue
			}
			id = encoded(data)
		}

		if times[id]++; times[id] == 2 && len(errs) < maxValueErrors {
			errs = append(errs, field.Duplicate(at.index(i).path(nil), shown))
		}
	}
	return errs
}
