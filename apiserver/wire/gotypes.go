package wire

import (
	"reflect"
	"unicode/utf8"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// goTypes are what the checks of bodies want to know of Go types, found out once for each. The zero value knows none.
type goTypes struct {
	known syncmap.Map // reflect.Type to *goType
	sizes footprint.Types
}

// goType is what there is to check in a type's values. It is immutable once it is known.
type goType struct {
	// fields are a struct's fields that can hold text.
	fields []textField
	// inner is what a pointer points to, or what a list or a map has; nil for others.
	inner *goType
	// text is whether a value of the type can hold text.
	text bool
}

type textField struct {
	index int
	typ   *goType
}

func (g *goTypes) of(t reflect.Type) *goType {
	if known, found := g.known.Load(t); found {
		return known.(*goType)
	}
	made := map[reflect.Type]*goType{}
	g.find(t, made)
	for t, found := range made {
		g.known.LoadOrStore(t, found)
	}
	known, _ := g.known.Load(t)
	return known.(*goType)
}

// find looks into a type. Of types that it is in the middle of, which contain themselves, it says that they can hold text: that
// costs time where it is wrong.
func (g *goTypes) find(t reflect.Type, made map[reflect.Type]*goType) *goType {
	if known, found := g.known.Load(t); found {
		return known.(*goType)
	}
	if made[t] != nil {
		return made[t]
	}
	found := &goType{text: true}
	made[t] = found
	switch t.Kind() {
	case reflect.String, reflect.Interface:
	case reflect.Pointer, reflect.Slice:
		found.inner = g.find(t.Elem(), made)
		found.text = t.Elem().Kind() != reflect.Uint8 && found.inner.text
	case reflect.Map:
		found.inner = g.find(t.Elem(), made)
		found.text = g.find(t.Key(), made).text || found.inner.text
	case reflect.Struct:
		for i := range t.NumField() {
			f := t.Field(i)
			if typ := g.find(f.Type, made); f.IsExported() && typ.text {
				found.fields = append(found.fields, textField{i, typ})
			}
		}
		found.text = len(found.fields) > 0
	default:
		found.text = false
	}
	return found
}

// checkStrings refuses text that is not UTF-8, which protobuf decoders let through: JSON could not carry it, and a name
// with it would be another one after it was stored. It looks into every exported field of v.
func (g *goTypes) checkStrings(v reflect.Value) error { return g.checkText(g.of(v.Type()), v) }

func (g *goTypes) checkText(t *goType, v reflect.Value) error {
	if !t.text {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return errNotText
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return g.checkText(t.inner, v.Elem())
		}
	case reflect.Interface:
		if !v.IsNil() {
			return g.checkText(g.of(v.Elem().Type()), v.Elem())
		}
	case reflect.Struct:
		for _, f := range t.fields {
			if err := g.checkText(f.typ, v.Field(f.index)); err != nil {
				return err
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			if err := g.checkText(t.inner, v.Index(i)); err != nil {
				return err
			}
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			if key := it.Key(); key.Kind() == reflect.String && !utf8.ValidString(key.String()) {
				return errNotText
			}
			if err := g.checkText(t.inner, it.Value()); err != nil {
				return err
			}
		}
	}
	return nil
}
