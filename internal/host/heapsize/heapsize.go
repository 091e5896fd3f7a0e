package heapsize

import (
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Sizes in Go's runtime on 64-bit platforms.
const (
	mapHeader  = 48
	groupSlots = 8 // a map allocates this many entries at least
	boxedWord  = 8
	stringSize = 16
	sliceSize  = 24
	anySize    = 16
)

// Of returns the bytes that a value refers to, which for a pointer includes its target. The value must not have cycles, except through
// unexported pointers, maps and interfaces, which are not followed.
func Of(value any) int64 {
	switch v := value.(type) { // The types of custom resources, without reflection.
	case nil, bool:
		return 0
	case int64, float64:
		return boxedWord
	case string:
		return stringSize + rounded(len(v))
	case []any:
		size := sliceSize + array(len(v), anySize)
		for _, item := range v {
			size += Of(item)
		}
		return size
	case map[string]any:
		size := max(mapHeader, table(len(v), stringSize+anySize))
		for key, item := range v {
			size += rounded(len(key)) + Of(item)
		}
		return size
	}
	return referenced(reflect.ValueOf(value))
}

// referenced returns the bytes that v refers to, without its own.
func referenced(v reflect.Value) (size int64) {
	switch v.Kind() {
	case reflect.String:
		return rounded(v.Len())
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[metav1.TypeMeta]() { // shared, and set or not depending on where the object came from
			return 0
		}
		for i := range v.NumField() {
			size += referenced(v.Field(i))
		}
	case reflect.Pointer:
		if !v.IsNil() && v.CanInterface() {
			return rounded(int(v.Type().Elem().Size())) + referenced(v.Elem())
		}
	case reflect.Interface:
		if !v.IsNil() && v.CanInterface() {
			return Of(v.Interface())
		}
	case reflect.Slice:
		if v.Len() > 0 {
			return array(v.Len(), int(v.Type().Elem().Size())) + items(v)
		}
	case reflect.Array:
		return items(v)
	case reflect.Map:
		if v.Len() > 0 && v.CanInterface() {
			return entries(v)
		}
	}
	return size
}

func items(v reflect.Value) (size int64) {
	if v.Type().Elem().Kind() <= reflect.Complex128 { // numbers and booleans refer to nothing
		return 0
	}
	for i := range v.Len() {
		size += referenced(v.Index(i))
	}
	return size
}

func entries(v reflect.Value) int64 {
	t := v.Type()
	if t == reflect.TypeFor[map[string]any]() {
		return Of(v.Interface())
	}
	size := table(v.Len(), int(t.Key().Size()+t.Elem().Size()))
	if labels, ok := reflect.TypeAssert[map[string]string](v); ok {
		for key, value := range labels {
			size += rounded(len(key)) + rounded(len(value))
		}
		return size
	}
	key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
	for entry := v.MapRange(); entry.Next(); {
		key.SetIterKey(entry)
		value.SetIterValue(entry)
		size += referenced(key) + referenced(value)
	}
	return size
}

// array returns the size of a slice's array. Decoders append to lists, which leaves spare capacity, but they copy bytes.
func array(length, itemSize int) int64 {
	if itemSize > 1 && length > 2 {
		length += length / 4
	}
	return rounded(length * itemSize)
}

// table returns the size of a map without the memory that its entries refer to. A map doubles when it is 7/8 full.
func table(length, slotSize int) int64 {
	if length == 0 {
		return 0
	}
	slots := groupSlots
	for length > groupSlots && slots*7/8 < length {
		slots *= 2
	}
	return mapHeader + rounded(slots*(slotSize+1)*17/16)
}

func rounded(bytes int) int64 { return int64(bytes+7) &^ 7 }
