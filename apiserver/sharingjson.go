package apiserver

import (
	"hash/maphash"
	"maps"
	"math"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// maxSharedDepth bounds how often the same value is measured, since remembering a map measures all that it contains.
const maxSharedDepth = 4

// jsonPart is a JSON value after sharing.
type jsonPart struct {
	value    any
	hashes   [2]uint64 // of its type and content
	replaced bool      // value is not the one that was given
}

// jsonType keeps the hashes of different types apart.
type jsonType uint64

const (
	jsonNull jsonType = iota
	jsonBool
	jsonInt
	jsonFloat
	jsonList
	jsonMap
	jsonNilList
	jsonNilMap
)

// shareJSON is share for a custom resource. Its parts are its maps, which take at least 300 bytes each. Managed fields alone have many, and
// they are the same in most objects of a kind.
func (s *sharing) shareJSON(u *unstructured.Unstructured) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := jsonWalk{sharing: s}
	object := maps.Clone(u.Object)
	for key, value := range object {
		if meta, ok := value.(map[string]any); ok && key == "metadata" { // it stays the object's own, since it gets a resourceVersion
			object[key] = w.members(meta).value
		} else {
			object[key] = w.value(value).value
		}
	}
	u.Object = object
}

// jsonWalk never changes a map or list, because it may be part of another version of the object.
type jsonWalk struct {
	*sharing
	depth      int  // in maps
	unhashable bool // it has found a Go type that JSON does not decode to, and shares nothing further
}

func (w *jsonWalk) value(value any) jsonPart {
	part := jsonPart{value: value}
	switch v := value.(type) {
	case nil:
		part.hashes = w.scalar(jsonNull, 0)
	case bool:
		if part.hashes = w.scalar(jsonBool, 0); v {
			part.hashes = w.scalar(jsonBool, 1)
		}
	case int64:
		part.hashes = w.scalar(jsonInt, uint64(v))
	case float64:
		part.hashes = w.scalar(jsonFloat, math.Float64bits(v))
	case string:
		part.hashes = w.text(v)
	case []any:
		return w.items(v)
	case map[string]any:
		w.depth++
		part = w.intern(w.members(v))
		w.depth--
	default:
		w.unhashable = true
	}
	return part
}

func (w *jsonWalk) items(list []any) (part jsonPart) {
	if part.hashes = w.scalar(jsonList, 0); list == nil {
		part.hashes = w.scalar(jsonNilList, 0)
	}
	for i, value := range list {
		item := w.value(value)
		part.hashes = w.combine(part.hashes, item.hashes)
		if item.replaced {
			if !part.replaced {
				list, part.replaced = slices.Clone(list), true
			}
			list[i] = item.value
		}
	}
	part.value = list
	return part
}

func (w *jsonWalk) members(object map[string]any) (part jsonPart) {
	if part.hashes = w.scalar(jsonMap, 0); object == nil {
		part.hashes = w.scalar(jsonNilMap, 0)
	}
	for key, value := range object {
		member := w.value(value)
		for i, hash := range w.combine(w.text(key), member.hashes) {
			part.hashes[i] += hash // in any order
		}
		if member.replaced {
			if !part.replaced {
				object, part.replaced = maps.Clone(object), true
			}
			object[key] = member.value
		}
	}
	part.value = object
	return part
}

// intern replaces a map with an equal one that is remembered.
func (w *jsonWalk) intern(part jsonPart) jsonPart {
	own := reflect.ValueOf(part.value)
	if w.unhashable || w.depth > maxSharedDepth || own.Len() == 0 {
		return part
	}
	key := partKey{hashes: part.hashes}
	if known, ok := w.recall(key, 0); ok {
		part.value, part.replaced = known.Interface(), part.replaced || known.Pointer() != own.Pointer()
	} else if w.again(key) {
		w.remember(key, own, 0)
	}
	return part
}

func (w *jsonWalk) scalar(t jsonType, bits uint64) [2]uint64 {
	return w.combine([2]uint64{uint64(t), bits}, [2]uint64{})
}

func (w *jsonWalk) text(s string) [2]uint64 {
	hashes := [2]uint64{maphash.String(w.seeds[0], s), maphash.String(w.seeds[1], s)}
	return w.combine(hashes, [2]uint64{1}) // so that no string has the hash of other input with the same bytes
}

func (w *jsonWalk) combine(a, b [2]uint64) [2]uint64 {
	both := [2][2]uint64{a, b}
	return [2]uint64{maphash.Comparable(w.seeds[0], both), maphash.Comparable(w.seeds[1], both)}
}
