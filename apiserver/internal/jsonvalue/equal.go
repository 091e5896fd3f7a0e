package jsonvalue

import "reflect"

// Equal is reflect.DeepEqual, except that a nil map or list equals an empty one.
func Equal(a, b any) bool {
	switch a := a.(type) {
	case nil, string, int64, float64, bool:
		return a == b
	case map[string]any:
		other, ok := b.(map[string]any)
		if !ok || len(a) != len(other) {
			return false
		}
		for name, v := range a {
			if w, ok := other[name]; !ok || !Equal(v, w) {
				return false
			}
		}
		return true
	case []any:
		other, ok := b.([]any)
		if !ok || len(a) != len(other) {
			return false
		}
		for i := range a {
			if !Equal(a[i], other[i]) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(a, b)
}
