package gated

import (
	"cmp"
	"reflect"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// visit receives a pointer to a struct within an object, and the struct's path.
type visit func(ptr any, at *field.Path)

// walker calls a visit for each struct of one type within v, which must be addressable.
type walker func(v reflect.Value, at *field.Path, f visit)

// walkers caches the results of walkerOf, because each run of a search starts a control plane.
var walkers sync.Map // a walker by [2]reflect.Type

func walkerOf(t, target reflect.Type) walker {
	key := [2]reflect.Type{t, target}
	w, ok := walkers.Load(key)
	if !ok {
		w, _ = walkers.LoadOrStore(key, newWalker(t, target, map[reflect.Type]bool{}))
	}
	return w.(walker)
}

// newWalker returns the walker over values of type t that finds the structs of type target, or nil if t holds none.
// Within a recursive type, only the outermost level is searched.
func newWalker(t, target reflect.Type, open map[reflect.Type]bool) walker {
	if t == target {
		return func(v reflect.Value, at *field.Path, f visit) { f(v.Addr().Interface(), at) }
	}
	switch t.Kind() {
	case reflect.Struct:
		return newStructWalker(t, target, open)
	case reflect.Pointer, reflect.Slice, reflect.Map:
	default:
		return nil
	}
	elem := newWalker(t.Elem(), target, open)
	switch {
	case elem == nil:
		return nil
	case t.Kind() == reflect.Pointer:
		return func(v reflect.Value, at *field.Path, f visit) {
			if !v.IsNil() {
				elem(v.Elem(), at, f)
			}
		}
	case t.Kind() == reflect.Slice:
		return func(v reflect.Value, at *field.Path, f visit) {
			for i := range v.Len() {
				elem(v.Index(i), at.Index(i), f)
			}
		}
	}
	return func(v reflect.Value, at *field.Path, f visit) {
		for _, key := range v.MapKeys() {
			value := reflect.New(t.Elem()).Elem()
			value.Set(v.MapIndex(key))
			elem(value, at.Key(key.String()), f)
			v.SetMapIndex(key, value)
		}
	}
}

func newStructWalker(t, target reflect.Type, open map[reflect.Type]bool) walker {
	if open[t] {
		return nil
	}
	open[t] = true
	defer delete(open, t)
	var fields []walker
	for i := range t.NumField() {
		sf := t.Field(i)
		inner := newWalker(sf.Type, target, open)
		if inner == nil || !sf.IsExported() {
			continue
		}
		name, _, _ := strings.Cut(sf.Tag.Get("json"), ",")
		fields = append(fields, func(v reflect.Value, at *field.Path, f visit) {
			if name != "" || !sf.Anonymous {
				at = at.Child(cmp.Or(name, sf.Name))
			}
			inner(v.Field(i), at, f)
		})
	}
	if fields == nil {
		return nil
	}
	return func(v reflect.Value, at *field.Path, f visit) {
		for _, walk := range fields {
			walk(v, at, f)
		}
	}
}
