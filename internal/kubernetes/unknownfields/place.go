package unknownfields

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	kjson "sigs.k8s.io/json"
)

// place is the location of a value in a document.
type place struct {
	document []byte            // the whole stored object
	path     []string          // the names of the members that lead here; a list adds nothing
	goType   reflect.Type      // nil if it is unknown
	tag      reflect.StructTag // empty unless the value is a struct's field
}

// member returns the place of a member of the object at p.
func (p place) member(name string) place {
	inner := place{document: p.document, path: append(slices.Clip(p.path), name)}
	switch p.kind() {
	case reflect.Map:
		inner.goType = indirect(p.goType).Elem()
	case reflect.Struct:
		f := fieldNamed(indirect(p.goType), name)
		inner.goType, inner.tag = f.Type, f.Tag
	}
	return inner
}

// item returns the place of the items of the list at p.
func (p place) item() place {
	inner := place{document: p.document, path: p.path}
	if k := p.kind(); k == reflect.Slice || k == reflect.Array {
		inner.goType = indirect(p.goType).Elem()
	}
	return inner
}

// kind is the kind of the Go type behind any pointers.
func (p place) kind() reflect.Kind {
	if p.goType == nil {
		return reflect.Invalid
	}
	return indirect(p.goType).Kind()
}

// omittedZero returns the JSON of the zero value if the field is a struct that is omitted when it has that value, and nil otherwise.
func (p place) omittedZero() []byte {
	if !strings.Contains(p.tag.Get("json"), ",omitzero") || p.goType.Kind() != reflect.Struct {
		return nil
	}
	zero, err := json.Marshal(reflect.New(p.goType).Interface())
	if err != nil || !isObject(zero) {
		return nil
	}
	return zero
}

// hasJSONMethods reports whether the Go type encodes or decodes itself.
func (p place) hasJSONMethods() bool {
	if p.goType == nil {
		return false
	}
	pointer := reflect.PointerTo(indirect(p.goType))
	return pointer.Implements(reflect.TypeFor[json.Marshaler]()) || pointer.Implements(reflect.TypeFor[json.Unmarshaler]())
}

// decodesAlike reports whether two values are equivalent for the Go type. It ignores the order of members, which a type may retain.
func (p place) decodesAlike(a, b []byte) bool {
	var trees [2]any
	for i, data := range [][]byte{a, b} {
		value := reflect.New(indirect(p.goType)).Interface()
		if kjson.UnmarshalCaseSensitivePreserveInts(data, value) != nil {
			return false
		}
		encoded, err := json.Marshal(value)
		if err != nil {
			return false
		}
		decoder := json.NewDecoder(bytes.NewReader(encoded))
		decoder.UseNumber()
		if decoder.Decode(&trees[i]) != nil {
			return false
		}
	}
	return reflect.DeepEqual(trees[0], trees[1])
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// fieldNamed finds a field by its name in JSON, preferring the least deeply embedded one. It returns the zero value if there is none.
func fieldNamed(t reflect.Type, name string) reflect.StructField {
	structs := []reflect.Type{t}
	for i := 0; i < len(structs); i++ {
		for j := range structs[i].NumField() {
			f := structs[i].Field(j)
			tagged, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			inner := indirect(f.Type)
			inline := f.Anonymous && tagged == "" && inner.Kind() == reflect.Struct
			encoded := f.IsExported() || f.Anonymous
			switch {
			case inline && !slices.Contains(structs, inner):
				structs = append(structs, inner)
			case !inline && encoded && cmp.Or(tagged, f.Name) == name:
				return f
			}
		}
	}
	return reflect.StructField{}
}
