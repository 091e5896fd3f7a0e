package kind

import (
	"encoding/json"
	"math"
	"reflect"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

// Reread returns obj as it would be after a round trip through storage. This drops whatever the stored form does not
// preserve: fractional seconds in a metav1.Time, the distinction between an empty and a nil list, and fields omitted
// from JSON. Reread takes ownership of obj, and may modify and return it. It returns an error if the object cannot be
// stored.
func (k *Kind) Reread(obj Instance) (Instance, error) {
	switch u, dynamic := obj.(*unstructured.Unstructured); {
	case dynamic:
		wholeNumbers(u.Object)
	case k.protobuf && !k.StoreJSON:
		if fix := k.reread(); fix != nil {
			fix(reflect.ValueOf(obj))
		}
	default:
		var err error
		if obj, err = k.rereadJSON(obj); err != nil {
			return nil, err
		}
		if k.Default != nil { // as on every read, defaults may fill fields that are not stored
			k.Default(obj)
		}
	}
	return obj, nil
}

// wholeNumbers converts floating-point numbers without a fraction to the integers that they are read back as.
func wholeNumbers(v any) {
	switch t := v.(type) {
	case map[string]any:
		for k, e := range t {
			if n, ok := whole(e); ok {
				t[k] = n
			} else {
				wholeNumbers(e)
			}
		}
	case []any:
		for i, e := range t {
			if n, ok := whole(e); ok {
				t[i] = n
			} else {
				wholeNumbers(e)
			}
		}
	}
}

func whole(v any) (int64, bool) {
	f, ok := v.(float64)
	fitsInt64 := ok && f == math.Trunc(f) && f >= math.MinInt64 && f < math.MaxInt64
	if !fitsInt64 {
		return 0, false
	}
	return int64(f), true
}

// A fixer changes a value as a round trip through protobuf would, and reports whether it changed. It does not write to values that need no
// change, because objects share parts.
type fixer func(reflect.Value) bool

// fixers builds the fixers of Go types. A type that needs no fixing has a nil fixer.
type fixers map[reflect.Type]*fixer

func (f fixers) of(t reflect.Type) fixer {
	if known, ok := f[t]; ok {
		if known == nil {
			return nil
		}
		return func(v reflect.Value) bool { return *known != nil && (*known)(v) } // a recursive type's fixer may not be built yet
	}
	made := new(fixer)
	f[t] = made
	if *made = f.make(t); *made == nil {
		f[t] = nil
	}
	return *made
}

func (f fixers) make(t reflect.Type) fixer {
	switch t {
	case reflect.TypeFor[metav1.Time]():
		return fixTime(time.Second)
	case reflect.TypeFor[metav1.MicroTime]():
		return fixTime(time.Microsecond)
	case reflect.TypeFor[resource.Quantity]():
		return fixQuantity
	case reflect.TypeFor[runtime.RawExtension]():
		return fixExtension
	}
	switch t.Kind() {
	case reflect.Pointer:
		if below := f.of(t.Elem()); below != nil {
			return func(v reflect.Value) bool { return !v.IsNil() && below(v.Elem()) }
		}
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 { // empty byte slices are kept
			return fixList(f.of(t.Elem()))
		}
	case reflect.Map:
		if t.Elem().Kind() == reflect.Slice { // of strings or bytes
			return fixMap(fixMissing)
		}
		return fixMap(f.of(t.Elem()))
	case reflect.Struct:
		return f.fields(t)
	}
	return nil
}

func (f fixers) fields(t reflect.Type) fixer {
	type field struct {
		index int
		fix   fixer
	}
	var fields []field
	for i := range t.NumField() {
		if t.Field(i).IsExported() {
			if fix := f.of(t.Field(i).Type); fix != nil {
				fields = append(fields, field{i, fix})
			}
		}
	}
	if fields == nil {
		return nil
	}
	return func(v reflect.Value) bool {
		changed := false
		for _, f := range fields {
			changed = f.fix(v.Field(f.index)) || changed
		}
		return changed
	}
}

// dropEmpty sets an empty list or map to nil.
func dropEmpty(v reflect.Value) bool {
	if v.IsNil() || v.Len() > 0 {
		return false
	}
	v.SetZero()
	return true
}

func fixList(below fixer) fixer {
	return func(v reflect.Value) bool {
		changed := dropEmpty(v)
		for i := 0; i < v.Len() && below != nil; i++ {
			changed = below(v.Index(i)) || changed
		}
		return changed
	}
}

func fixMap(below fixer) fixer {
	return func(v reflect.Value) bool {
		if dropEmpty(v) {
			return true
		}
		if v.IsNil() || below == nil {
			return false
		}
		var fixed reflect.Value
		value := reflect.New(v.Type().Elem()).Elem()
		for it := v.MapRange(); it.Next(); {
			value.SetIterValue(it)
			if !below(value) {
				continue
			}
			if !fixed.IsValid() {
				fixed = reflect.MakeMapWithSize(v.Type(), v.Len())
				for all := v.MapRange(); all.Next(); {
					fixed.SetMapIndex(all.Key(), all.Value())
				}
			}
			fixed.SetMapIndex(it.Key(), value)
		}
		if !fixed.IsValid() {
			return false
		}
		v.Set(fixed)
		return true
	}
}

// fixMissing replaces a nil list that is a map value with an empty list.
func fixMissing(v reflect.Value) bool {
	if !v.IsNil() {
		return false
	}
	v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	return true
}

// fixTime fixes metav1.Time and metav1.MicroTime, which have the same field.
func fixTime(precision time.Duration) fixer {
	return func(v reflect.Value) bool {
		at := v.Field(0).Addr().Interface().(*time.Time)
		if at.IsZero() {
			return false
		}
		read := time.Unix(at.Unix(), int64(time.Duration(at.Nanosecond()).Truncate(precision)))
		if *at == read {
			return false
		}
		*at = read
		return true
	}
}

// fixQuantity replaces a computed quantity with the result of parsing its text.
func fixQuantity(v reflect.Value) bool {
	q := v.Addr().Interface().(*resource.Quantity)
	written := *q // a private copy, since formatting caches the text
	read, err := resource.ParseQuantity(written.String())
	if err != nil || read == *q {
		return false
	}
	noted := read
	_ = noted.String()
	decimal := func(q *resource.Quantity) bool { return !reflect.ValueOf(q).Elem().FieldByName("d").Field(0).IsNil() } // beyond int64
	if noted == *q || (decimal(&read) && decimal(q)) {
		return false
	}
	*q = read
	return true
}

// fixExtension encodes an object that is given as a Go value.
func fixExtension(v reflect.Value) bool {
	x := v.Addr().Interface().(*runtime.RawExtension)
	if x.Object == nil {
		return false
	}
	if x.Raw == nil {
		if raw, err := json.Marshal(x.Object); err == nil {
			x.Raw = raw
		}
	}
	x.Object = nil
	return true
}
