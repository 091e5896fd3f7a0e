package storageversion

import (
	"maps"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Loss compares an object as it was written with how it is read back, both as JSON values. It returns a field that differs, or nil.
// Labels and annotations may be added, because conversions keep fields in them. Conversions cannot change other metadata.
func Loss(written, read map[string]any) *field.Path {
	for _, name := range []string{"labels", "annotations"} {
		want, got := child(child(written, "metadata"), name), child(child(read, "metadata"), name)
		for _, key := range slices.Sorted(maps.Keys(want)) {
			if want[key] != got[key] {
				return field.NewPath("metadata", name).Key(key)
			}
		}
	}
	written, read = maps.Clone(written), maps.Clone(read)
	delete(written, "metadata")
	delete(read, "metadata")
	return difference(nil, written, read)
}

func child(object map[string]any, name string) map[string]any {
	value, _ := object[name].(map[string]any)
	return value
}

// difference treats null like an empty list or map, since a conversion that copies the elements turns one into the other.
func difference(at *field.Path, a, b any) *field.Path {
	mapA, isMapA := a.(map[string]any)
	mapB, isMapB := b.(map[string]any)
	listA, isListA := a.([]any)
	listB, isListB := b.([]any)
	switch {
	case isMapA && isMapB:
		keys := slices.AppendSeq(slices.Collect(maps.Keys(mapA)), maps.Keys(mapB))
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			valueA, inA := mapA[key]
			valueB, inB := mapB[key]
			if inA != inB {
				return at.Child(key)
			}
			if found := difference(at.Child(key), valueA, valueB); found != nil {
				return found
			}
		}
	case isListA && isListB && len(listA) == len(listB):
		for i := range listA {
			if found := difference(at.Index(i), listA[i], listB[i]); found != nil {
				return found
			}
		}
	case isEmpty(a) && isEmpty(b):
	case !reflect.DeepEqual(a, b):
		return at
	}
	return nil
}

func isEmpty(value any) bool {
	switch v := value.(type) {
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	}
	return value == nil
}
