package kind

import (
	"encoding"
	"encoding/json"
	"maps"
	"net/netip"
	"reflect"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// copierFor chooses how objects of sample's type are copied: by their own DeepCopyObject, or by walking them.
func copierFor(sample Instance) func(Instance) Instance {
	if copiesItself(sample) {
		return func(in Instance) Instance {
			return in.(runtime.Object).DeepCopyObject().(Instance)
		}
	}
	return func(in Instance) Instance {
		return deepCopy(reflect.ValueOf(in)).Interface().(Instance)
	}
}

// deepCopy copies a value by walking it. A struct that can copy itself (metav1.Time, resource.Quantity, ObjectMeta)
// does so. One that encodes itself and refers to something in unexported fields (big.Int) becomes what it would be after it was stored.
// Other unexported fields are copied shallowly: they are no part of the object.
func deepCopy(v reflect.Value) reflect.Value {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return v
		}
		out := reflect.New(v.Type().Elem())
		copyInto(out, v)
		return out
	case reflect.Interface:
		if v.IsNil() {
			return v
		}
		out := reflect.New(v.Type()).Elem()
		out.Set(deepCopy(v.Elem()))
		return out
	case reflect.Slice:
		if v.IsNil() {
			return v
		}
		out := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		if plain(v.Type().Elem()) {
			reflect.Copy(out, v)
			return out
		}
		for i := range v.Len() {
			copyTo(out.Index(i), v.Index(i))
		}
		return out
	case reflect.Map:
		if v.IsNil() {
			return v
		}
		if texts, ok := v.Interface().(map[string]string); ok {
			return reflect.ValueOf(maps.Clone(texts))
		}
		out := reflect.MakeMapWithSize(v.Type(), v.Len())
		for it := v.MapRange(); it.Next(); {
			out.SetMapIndex(it.Key(), deepCopy(it.Value()))
		}
		return out
	case reflect.Struct, reflect.Array:
		in := reflect.New(v.Type())
		in.Elem().Set(v)
		out := reflect.New(v.Type())
		copyInto(out, in)
		return out.Elem()
	}
	return v
}

// copyTo sets dst to a copy of src. Both are addressable, which saves a struct two intermediate copies.
func copyTo(dst, src reflect.Value) {
	if src.Kind() != reflect.Struct {
		dst.Set(deepCopy(src))
		return
	}
	dst.SetZero()
	copyInto(dst.Addr(), src.Addr())
}

// copyInto copies *in to *out, both pointers to the same type.
func copyInto(out, in reflect.Value) {
	switch in := in.Interface().(type) { // Most objects have these, and finding a method by name costs more than the copy.
	case *metav1.TypeMeta:
		*out.Interface().(*metav1.TypeMeta) = *in
		return
	case *metav1.ObjectMeta:
		in.DeepCopyInto(out.Interface().(*metav1.ObjectMeta))
		return
	case *metav1.Time:
		in.DeepCopyInto(out.Interface().(*metav1.Time))
		return
	case *metav1.Duration:
		in.DeepCopyInto(out.Interface().(*metav1.Duration))
		return
	case *resource.Quantity:
		in.DeepCopyInto(out.Interface().(*resource.Quantity))
		return
	}
	src, dst := in.Elem(), out.Elem()
	if isObject(src.Type()) { // it has only the DeepCopyInto of its metadata
		dst.Set(src)
		copyFields(dst, src)
		return
	}
	if m := in.MethodByName("DeepCopyInto"); m.IsValid() && m.Type().NumIn() == 1 && m.Type().In(0) == out.Type() {
		m.Call([]reflect.Value{out})
		return
	}
	switch src.Kind() {
	case reflect.Struct:
		if !recoded(out, in) {
			dst.Set(src)
			copyFields(dst, src)
		}
	case reflect.Array:
		for i := range src.Len() {
			dst.Index(i).Set(deepCopy(src.Index(i)))
		}
	default:
		dst.Set(deepCopy(src))
	}
}

// isObject reports whether t is an Object. A method could not tell: a call of it panics where it is promoted through a nil pointer.
func isObject(t reflect.Type) bool {
	return t.PkgPath() == reflect.TypeFor[Kind]().PkgPath() && strings.HasPrefix(t.Name(), "Object[")
}

// copyFields makes the fields of dst, which is a shallow copy of src, deep ones. Those of an embedded struct belong to the object even if
// its type is unexported.
func copyFields(dst, src reflect.Value) {
	for i := range src.NumField() {
		switch v := src.Field(i); v.Kind() {
		case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
			if v.IsNil() {
				continue
			}
		case reflect.Struct, reflect.Array:
		default:
			continue
		}
		if dst.Field(i).CanSet() { // it is exported
			copyTo(dst.Field(i), src.Field(i))
		} else if f := src.Type().Field(i); f.Anonymous && f.Type.Kind() == reflect.Struct {
			copyFields(dst.Field(i), src.Field(i))
		}
	}
}

// recoded copies *in to *out by way of its own encoding, if it has one and a shallow copy would share what its methods may change.
func recoded(out, in reflect.Value) bool {
	switch out.Interface().(type) {
	case json.Unmarshaler, encoding.TextUnmarshaler:
	default:
		return false
	}
	if !sharesHidden(in.Type().Elem()) {
		return false
	}
	data, err := json.Marshal(in.Interface())
	return err == nil && json.Unmarshal(data, out.Interface()) == nil
}

// sharesHidden reports whether shallow copies of a struct have something in common that is behind unexported fields and may change.
func sharesHidden(t reflect.Type) bool {
	if t == reflect.TypeFor[time.Time]() || t == reflect.TypeFor[netip.Addr]() {
		return false // which never change
	}
	for i := range t.NumField() {
		f := t.Field(i)
		inner := f.Type
		for inner.Kind() == reflect.Array {
			inner = inner.Elem()
		}
		if inner.Kind() == reflect.Struct && sharesHidden(inner) || inner.Kind() != reflect.Struct && !f.IsExported() && !plain(inner) {
			return true
		}
	}
	return false
}

func plain(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map, reflect.Struct, reflect.Array:
		return false
	}
	return true
}
