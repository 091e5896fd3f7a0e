package kind

import (
	"bytes"
	"encoding"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A jsonCopier sets dst, which is zero, to what src would be decoded as from its JSON. They share no memory, not even that of strings,
// which may be parts of longer ones. It reports false if it cannot tell without an encoder, which is always a correct result.
// Both values are addressable.
type jsonCopier func(dst, src reflect.Value) bool

func needsEncoder(_, _ reflect.Value) bool { return false }

// jsonCopiers has the copiers of Go types.
type jsonCopiers map[reflect.Type]jsonCopier

func (c jsonCopiers) of(t reflect.Type) jsonCopier {
	if c[t] == nil {
		c[t] = needsEncoder // where a type contains itself, a value may have a cycle
		c[t] = c.make(t)
	}
	return c[t]
}

func (c jsonCopiers) make(t reflect.Type) jsonCopier {
	switch {
	case t == reflect.TypeFor[metav1.Time]():
		return copyTime
	case t == reflect.TypeFor[metav1.Duration]():
		return copyExact
	case t == reflect.TypeFor[resource.Quantity]():
		return copyQuantity
	case hasOwnJSON(t):
		return needsEncoder
	}
	switch t.Kind() {
	case reflect.Bool, reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return copyExact
	case reflect.Float32, reflect.Float64:
		return copyFloat
	case reflect.String:
		return copyString
	case reflect.Interface:
		return unlessNil(needsEncoder)
	case reflect.Pointer:
		return unlessNil(c.pointer(t.Elem()))
	case reflect.Slice:
		return unlessNil(c.list(t.Elem()))
	case reflect.Map:
		return unlessNil(c.members(t))
	case reflect.Struct:
		return c.fields(t)
	}
	return needsEncoder
}

func hasOwnJSON(t reflect.Type) bool {
	return t == reflect.TypeFor[json.Number]() || slices.ContainsFunc([]reflect.Type{
		reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextUnmarshaler](),
	}, reflect.PointerTo(t).Implements)
}

func unlessNil(below jsonCopier) jsonCopier {
	return func(dst, src reflect.Value) bool { return src.IsNil() || below(dst, src) }
}

func copyExact(dst, src reflect.Value) bool {
	dst.Set(src)
	return true
}

func copyFloat(dst, src reflect.Value) bool {
	f := src.Float()
	dst.Set(src)
	return !math.IsNaN(f) && !math.IsInf(f, 0) && (f != 0 || !math.Signbit(f)) // omitempty drops a negative zero
}

func copyString(dst, src reflect.Value) bool {
	dst.SetString(strings.Clone(src.String()))
	return utf8.ValidString(src.String())
}

func copyTime(dst, src reflect.Value) bool {
	at := src.Addr().Interface().(*metav1.Time)
	if at.IsZero() {
		return true
	}
	dst.Addr().Interface().(*metav1.Time).Time = time.Unix(at.Unix(), 0)
	return at.Unix() >= 0 && at.Year() < 9999
}

func copyQuantity(dst, src reflect.Value) bool {
	data, err := src.Addr().Interface().(*resource.Quantity).MarshalJSON()
	return err == nil && dst.Addr().Interface().(*resource.Quantity).UnmarshalJSON(data) == nil
}

// copyNonzeroQuantity is copyQuantity for a field with omitzero.
func copyNonzeroQuantity(dst, src reflect.Value) bool {
	return src.Addr().Interface().(*resource.Quantity).IsZero() || copyQuantity(dst, src)
}

// pointer leaves values that are encoded as null to the decoder, which does not set the pointer for them.
func (c jsonCopiers) pointer(elem reflect.Type) jsonCopier {
	if slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map}, elem.Kind()) {
		return needsEncoder
	}
	below, isTime := c.of(elem), elem == reflect.TypeFor[metav1.Time]()
	return func(dst, src reflect.Value) bool {
		dst.Set(reflect.New(elem))
		return below(dst.Elem(), src.Elem()) && (!isTime || !dst.Elem().IsZero())
	}
}

func (c jsonCopiers) list(elem reflect.Type) jsonCopier {
	if elem == reflect.TypeFor[byte]() {
		return func(dst, src reflect.Value) bool {
			dst.SetBytes(bytes.Clone(src.Bytes()))
			return true
		}
	}
	below := c.of(elem)
	return func(dst, src reflect.Value) bool {
		dst.Set(reflect.MakeSlice(src.Type(), src.Len(), src.Len()))
		for i := range src.Len() {
			if !below(dst.Index(i), src.Index(i)) {
				return false
			}
		}
		return true
	}
}

func (c jsonCopiers) members(t reflect.Type) jsonCopier {
	if t.Key().Kind() != reflect.String || hasOwnJSON(t.Key()) {
		return needsEncoder
	}
	below := c.of(t.Elem())
	return func(dst, src reflect.Value) bool {
		dst.Set(reflect.MakeMapWithSize(t, src.Len()))
		key, from, to := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem(), reflect.New(t.Elem()).Elem()
		for it := src.MapRange(); it.Next(); {
			key.SetIterKey(it)
			from.SetIterValue(it)
			to.SetZero()
			if !copyString(key, key) || !below(to, from) {
				return false
			}
			dst.SetMapIndex(key, to)
		}
		return true
	}
}

// jsonField is a member of the JSON of a struct.
type jsonField struct {
	name       string
	index      []int
	dropsEmpty bool // it is a list or a map with omitempty
	copy       jsonCopier
}

func (c jsonCopiers) fields(t reflect.Type) jsonCopier {
	fields, ok := c.appendFields(nil, t, nil)
	if !ok {
		return needsEncoder
	}
	return func(dst, src reflect.Value) bool {
		for _, f := range fields {
			v := src.FieldByIndex(f.index)
			if (!f.dropsEmpty || v.Len() > 0) && !f.copy(dst.FieldByIndex(f.index), v) {
				return false
			}
		}
		return true
	}
}

// appendFields adds the members of a struct that is embedded at index. It reports false for the rare cases with rules of their own.
func (c jsonCopiers) appendFields(fields []jsonField, t reflect.Type, index []int) (_ []jsonField, ok bool) {
	const nameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./$"
	for f := range t.Fields() {
		tag, at := strings.Split(f.Tag.Get("json"), ","), slices.Concat(index, f.Index)
		name, options := tag[0], tag[1:]

		// With omitzero, the encoder asks the type's IsZero method, which may drop a value that differs from the zero value. The copiers
		// know that rule only for times and quantities.
		_, decidesZero := reflect.PointerTo(f.Type).MethodByName("IsZero")
		if f.Type.Kind() == reflect.Pointer {
			_, decidesZero = f.Type.MethodByName("IsZero")
		}
		isTime := f.Type == reflect.TypeFor[metav1.Time]() || f.Type == reflect.TypeFor[*metav1.Time]()
		isQuantity, omitsZero := f.Type == reflect.TypeFor[resource.Quantity](), slices.Contains(options, "omitzero")
		omitsByUnknownRule := omitsZero && decidesZero && !isTime && !isQuantity

		switch {
		case f.Tag.Get("json") == "-", !f.IsExported() && !f.Anonymous:
			continue // not in the JSON, so it stays zero in the copy
		case !f.IsExported(), f.Anonymous && f.Type.Kind() != reflect.Struct, strings.TrimLeft(name, nameCharacters) != "",
			slices.Contains(options, "string"), omitsByUnknownRule:
			// Reflection cannot set the field, or the encoder treats it specially. Falling back to the encoder is always correct.
			return nil, false
		case f.Anonymous && name == "": // its fields are members of the outer object
			if fields, ok = c.appendFields(fields, f.Type, at); !ok {
				return nil, false
			}
			continue
		case name == "":
			name = f.Name
		}

		// Of several fields with one name, the encoder keeps at most one, by depth and tags. Leave that choice to it.
		if slices.ContainsFunc(fields, func(other jsonField) bool { return other.name == name }) {
			return nil, false
		}

		// With omitempty, an empty slice or map is not encoded, so it must be nil in the copy.
		collection := f.Type.Kind() == reflect.Slice || f.Type.Kind() == reflect.Map
		field := jsonField{name: name, index: at, dropsEmpty: collection && slices.Contains(options, "omitempty"), copy: c.of(f.Type)}
		if isQuantity && omitsZero {
			field.copy = copyNonzeroQuantity
		}
		fields = append(fields, field)
	}
	return fields, true
}
