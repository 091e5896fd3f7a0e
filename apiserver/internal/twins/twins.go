package twins

import (
	"bytes"
	"reflect"
	"time"
	"unsafe"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Type compares values of one Go type, part by part, where they stand in memory.
type Type struct {
	size  uintptr
	parts []part
}

// part is a piece of a value: a field, or several that are plain memory side by side.
type part struct {
	offset uintptr
	size   uintptr // of plain memory
	form   form
	elem   *Type // of pointers and slices
}

type form uint8

const (
	plain form = iota // numbers and the like
	text
	pointer
	slice
	texts      // a map of strings
	quantities // a map of quantities
	quantity
	moment
	zoned   // a moment that is written with its zone
	unknown // the same only where both are nil
)

// Types makes each Type once. It is not safe for concurrent use.
type Types struct{ made map[reflect.Type]*Type }

// For makes the comparison of a Go type by itself.
func For[T any]() func(a, b *T) bool {
	var s Types
	t := s.Of(reflect.TypeFor[T]())
	return func(a, b *T) bool { return t.Same(unsafe.Pointer(a), unsafe.Pointer(b)) }
}

// Of is the Type for a Go type.
func (s *Types) Of(t reflect.Type) *Type {
	if known := s.made[t]; known != nil {
		return known
	}
	if s.made == nil {
		s.made = map[reflect.Type]*Type{}
	}
	out := &Type{size: t.Size()}
	s.made[t] = out // types may contain themselves
	s.add(out, t, 0)
	return out
}

func (s *Types) add(out *Type, t reflect.Type, offset uintptr) {
	p := part{offset: offset}
	switch t.Kind() {
	case reflect.Struct:
		switch t {
		case reflect.TypeFor[resource.Quantity]():
			p.form = quantity
		case reflect.TypeFor[metav1.Time](), reflect.TypeFor[metav1.MicroTime]():
			p.form = moment
		case reflect.TypeFor[time.Time]():
			p.form = zoned
		default:
			for i := range t.NumField() {
				s.add(out, t.Field(i).Type, offset+t.Field(i).Offset)
			}
			return
		}
	case reflect.String:
		p.form = text
	case reflect.Pointer:
		p.form, p.elem = pointer, s.Of(t.Elem())
	case reflect.Slice:
		p.form, p.elem = slice, s.Of(t.Elem())
	case reflect.Map:
		switch {
		case t.Key().Kind() == reflect.String && t.Elem().Kind() == reflect.String:
			p.form = texts
		case t.Key().Kind() == reflect.String && t.Elem() == reflect.TypeFor[resource.Quantity]():
			p.form = quantities
		default:
			p.form = unknown
		}
	case reflect.Interface, reflect.Func, reflect.Chan, reflect.UnsafePointer:
		p.form = unknown // its first word is nil where it is
	case reflect.Array:
		for i := range t.Len() {
			s.add(out, t.Elem(), offset+uintptr(i)*t.Elem().Size())
		}
		return
	default:
		p.size = t.Size()
		if n := len(out.parts); n > 0 {
			if last := &out.parts[n-1]; last.form == plain && last.offset+last.size == offset {
				last.size += p.size
				return
			}
		}
	}
	out.parts = append(out.parts, p)
}

// Same compares the values that a and b point to, both of the Type's Go type.
func (t *Type) Same(a, b unsafe.Pointer) bool {
	if a == b {
		return true
	}
	for i := range t.parts {
		p := &t.parts[i]
		l, r := unsafe.Add(a, p.offset), unsafe.Add(b, p.offset)
		same := false
		switch p.form {
		case plain:
			same = bytes.Equal(unsafe.Slice((*byte)(l), p.size), unsafe.Slice((*byte)(r), p.size))
		case text:
			same = *(*string)(l) == *(*string)(r)
		case pointer:
			pl, pr := *(*unsafe.Pointer)(l), *(*unsafe.Pointer)(r)
			same = pl == pr || pl != nil && pr != nil && p.elem.Same(pl, pr)
		case slice:
			same = p.elem.list(*(*[]byte)(l), *(*[]byte)(r)) // of which only address and length are used
		case texts:
			same = entries(*(*map[string]string)(l), *(*map[string]string)(r), func(a, b string) bool { return a == b })
		case quantities:
			same = entries(*(*map[string]resource.Quantity)(l), *(*map[string]resource.Quantity)(r), amount)
		case quantity:
			same = amount(*(*resource.Quantity)(l), *(*resource.Quantity)(r))
		case moment:
			same = (*(*time.Time)(l)).Equal(*(*time.Time)(r))
		case zoned:
			same = sameZoned(*(*time.Time)(l), *(*time.Time)(r))
		case unknown:
			same = *(*unsafe.Pointer)(l) == nil && *(*unsafe.Pointer)(r) == nil
		}
		if !same {
			return false
		}
	}
	return true
}

func (t *Type) list(l, r []byte) bool {
	if len(l) != len(r) || (l == nil) != (r == nil) {
		return false
	}
	a, b := unsafe.Pointer(unsafe.SliceData(l)), unsafe.Pointer(unsafe.SliceData(r))
	if a == b {
		return true
	}
	if len(t.parts) == 1 && t.parts[0].form == plain && t.parts[0].size == t.size {
		return bytes.Equal(unsafe.Slice((*byte)(a), uintptr(len(l))*t.size), unsafe.Slice((*byte)(b), uintptr(len(l))*t.size))
	}
	for i := range uintptr(len(l)) {
		if !t.Same(unsafe.Add(a, i*t.size), unsafe.Add(b, i*t.size)) {
			return false
		}
	}
	return true
}

func entries[V any](l, r map[string]V, same func(a, b V) bool) bool {
	if len(l) != len(r) || (l == nil) != (r == nil) {
		return false
	}
	for key, v := range l {
		if other, ok := r[key]; !ok || !same(v, other) {
			return false
		}
	}
	return true
}

func sameZoned(a, b time.Time) bool {
	_, offsetA := a.Zone()
	_, offsetB := b.Zone()
	return a.Equal(b) && offsetA == offsetB
}

// amount compares quantities by what is written of them.
func amount(a, b resource.Quantity) bool { return a.Format == b.Format && a.Cmp(b) == 0 }
