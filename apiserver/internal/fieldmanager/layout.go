package fieldmanager

import (
	"slices"
	"strconv"

	"sigs.k8s.io/structured-merge-diff/v6/schema"
)

// layout is a merge type with its references resolved, for the fast path on unstructured objects. A type that preserves unknown
// fields allows scalars, lists and maps at once. Layouts are immutable once built.
type layout struct {
	scalar *schema.Scalar

	items      *layout // nil if lists are not allowed
	atomicList bool
	keys       []string // of an associative list, sorted; none for a set

	isMap, atomicMap bool
	fields           map[string]*layout
	others           *layout // of undeclared fields; nil if they are not allowed
}

// layouts builds the layouts of one schema.
type layouts struct {
	schema *schema.Schema
	named  map[namedType]*layout
}

type namedType struct {
	name         string
	relationship schema.ElementRelationship
}

// of returns nil for an empty or unknown reference.
func (b layouts) of(ref schema.TypeRef) *layout {
	atom, ok := b.schema.Resolve(ref)
	if !ok || atom == (schema.Atom{}) {
		return nil
	}
	out := &layout{scalar: atom.Scalar}
	if ref.NamedType != nil {
		key := namedType{name: *ref.NamedType}
		if ref.ElementRelationship != nil {
			key.relationship = *ref.ElementRelationship
		}
		if known := b.named[key]; known != nil {
			return known
		}
		b.named[key] = out
	}
	if l := atom.List; l != nil {
		out.items, out.atomicList, out.keys = b.of(l.ElementType), l.ElementRelationship == schema.Atomic, slices.Sorted(slices.Values(l.Keys))
	}
	if m := atom.Map; m != nil {
		out.isMap, out.atomicMap, out.others = true, m.ElementRelationship == schema.Atomic, b.of(m.ElementType)
		out.fields = make(map[string]*layout, len(m.Fields))
		for _, f := range m.Fields {
			out.fields[f.Name] = b.of(f.Type)
		}
	}
	return out
}

// field returns nil if the field is not allowed.
func (l *layout) field(name string) *layout {
	if declared, ok := l.fields[name]; ok {
		return declared
	}
	return l.others
}

// fits reports whether a value has its type and the fast path can handle it: list items need complete, plain and unique keys.
func (l *layout) fits(v any) bool {
	if l == nil {
		return false
	}
	is := func(s schema.Scalar) bool { return l.scalar != nil && (*l.scalar == s || *l.scalar == schema.Untyped) }
	switch v := v.(type) {
	case nil:
		return true
	case string:
		return is(schema.String)
	case int64, float64:
		return is(schema.Numeric)
	case bool:
		return is(schema.Boolean)
	case []any:
		return l.items != nil && (l.atomicList || l.elements(v) != nil) && !slices.ContainsFunc(v, func(item any) bool { return !l.items.fits(item) })
	case map[string]any:
		for name, each := range v {
			if !l.field(name).fits(each) {
				return false
			}
		}
		return l.isMap
	}
	return false
}

// elements returns the path elements of the items of an associative list, or nil if the list does not fit.
func (l *layout) elements(list []any) []string {
	out := make([]string, len(list))
	for i, item := range list {
		element, ok := l.element(item)
		if out[i] = element; !ok {
			return nil
		}
	}
	if len(out) > 1 && len(slices.Compact(slices.Sorted(slices.Values(out)))) < len(out) {
		return nil
	}
	return out
}

func (l *layout) element(item any) (string, bool) {
	var ok bool
	out := make([]byte, 0, 64)
	if len(l.keys) == 0 {
		out, ok = appendPlain(append(out, "v:"...), item)
		return string(out), ok
	}
	object, _ := item.(map[string]any)
	out = append(out, "k:{"...)
	for _, name := range l.keys {
		if out, ok = appendPlain(out, name); !ok {
			return "", false
		}
		if out, ok = appendPlain(append(out, ':'), object[name]); !ok {
			return "", false
		}
		out = append(out, ',')
	}
	out[len(out)-1] = '}'
	return string(out), true
}

// appendPlain appends a scalar as JSON. It returns false for one that needs escapes or has several spellings.
func appendPlain(out []byte, v any) ([]byte, bool) {
	switch v := v.(type) {
	case string:
		return append(append(append(out, '"'), v...), '"'), plainText(v)
	case int64:
		return strconv.AppendInt(out, v, 10), v > -1<<53 && v < 1<<53 // fieldpath reads larger ones as floats
	case bool:
		return strconv.AppendBool(out, v), true
	}
	return out, false
}

// describes reports whether a field set has no paths inside what is atomic now, which a change of the schema can cause.
func (l *layout) describes(set *tree) bool {
	for _, b := range set.below {
		var inner *layout
		if name, ok := cutField(b.element); ok && l.isMap && !l.atomicMap {
			inner = l.field(name)
		} else if !ok && !l.atomicList {
			inner = l.items
		}
		if inner == nil || !inner.describes(b) {
			return false
		}
	}
	return true
}

func cutField(element string) (name string, ok bool) {
	if len(element) < 2 || element[:2] != "f:" {
		return "", false
	}
	return element[2:], true
}
