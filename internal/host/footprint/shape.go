package footprint

import (
	"cmp"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// Types scans documents, and remembers what it has learned about Go types. The zero value is ready for concurrent use.
type Types struct {
	shapes syncmap.Map // reflect.Type to *shape
}

// form is how a Go type is decoded.
type form uint8

const (
	formScalar form = iota
	formText        // a string or bytes
	formFloat
	formPointer
	formList
	formMap
	formStruct
	formUnion // a struct that decodes itself into one of its fields, such as a schema or a list of schemas
	formRaw   // a struct that keeps JSON in its field Raw
	formFieldSet
	formQuantity
	formTime
	formIntOrString
)

// shape describes a Go type for the scans. It is immutable once Types has it. A nil shape is an unstructured value.
type shape struct {
	form      form
	size      int64             // of a value, without what it points to
	elem      *shape            // of a pointer, list or map
	named     map[string]member // of a struct, by the name in JSON
	numbered  []*shape          // of a struct, by the number in protobuf
	object    *shape            // what a union decodes an object into
	list      *shape            // what a union decodes a list into
	validated bool              // the struct is part of a built-in kind
}

type member struct {
	shape  *shape
	merged bool // it has the patch strategy "merge"
}

// maxFieldNumber bounds shape.numbered. Generated types have fewer than a hundred fields.
const maxFieldNumber = 1000

func (t *Types) shapeOf(typ reflect.Type) *shape {
	if typ == nil {
		return nil
	}
	if known, ok := t.shapes.Load(typ); ok {
		return known.(*shape)
	}
	built := map[reflect.Type]*shape{}
	s := t.build(typ, built)
	built[typ] = s
	for typ, s := range built {
		t.shapes.LoadOrStore(typ, s)
	}
	return s
}

// build adds new shapes to built, where a recursive type finds its own shape.
func (t *Types) build(typ reflect.Type, built map[reflect.Type]*shape) *shape {
	if known, ok := t.shapes.Load(typ); ok {
		return known.(*shape)
	}
	if s, ok := built[typ]; ok {
		return s
	}
	if typ.Kind() == reflect.Interface || typ == reflect.TypeFor[unstructured.Unstructured]() || typ == reflect.TypeFor[json.RawMessage]() {
		return nil
	}
	s := &shape{size: int64(typ.Size())}
	built[typ] = s
	switch typ.Kind() {
	case reflect.String:
		s.form = formText
	case reflect.Float32, reflect.Float64:
		s.form = formFloat
	case reflect.Pointer:
		s.form, s.elem = formPointer, t.build(typ.Elem(), built)
	case reflect.Map:
		s.form, s.elem = formMap, t.build(typ.Elem(), built)
	case reflect.Slice, reflect.Array:
		s.form, s.elem = formList, t.build(typ.Elem(), built)
		if typ.Elem().Kind() == reflect.Uint8 {
			s.form = formText
		}
	case reflect.Struct:
		s.form, s.named = structForm(typ), map[string]member{}
		_, s.validated = reflect.PointerTo(typ).MethodByName("Unmarshal")
		t.addNames(s, typ, built, 0)
		t.addNumbers(s, typ, built)
	}
	return s
}

func structForm(typ reflect.Type) form {
	switch typ {
	case reflect.TypeFor[resource.Quantity](), reflect.TypeFor[resource.QuantityValue]():
		return formQuantity
	case reflect.TypeFor[metav1.Time](), reflect.TypeFor[metav1.MicroTime]():
		return formTime
	case reflect.TypeFor[intstr.IntOrString]():
		return formIntOrString
	case reflect.TypeFor[metav1.FieldsV1]():
		return formFieldSet
	}
	if !reflect.PointerTo(typ).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return formStruct
	}
	if raw, ok := typ.FieldByName("Raw"); ok && raw.Type == reflect.TypeFor[[]byte]() {
		return formRaw
	}
	for f := range typ.Fields() {
		if f.Tag.Get("json") != "" { // Its method probably decodes these fields as usual.
			return formStruct
		}
	}
	return formUnion
}

// addNames adds the fields of typ to s. level counts the embedded structs around typ: an outer field hides an inner one.
func (t *Types) addNames(s *shape, typ reflect.Type, built map[reflect.Type]*shape, level int) {
	const maxLevels = 10 // a struct may embed a pointer to itself
	for f := range typ.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		inline := f.Anonymous && name == "" && inner.Kind() == reflect.Struct
		if inline && level < maxLevels {
			t.addNames(s, inner, built, level+1)
			continue
		}
		name = cmp.Or(name, f.Name)
		_, taken := s.named[name]
		hidden := taken && level > 0
		if !f.IsExported() || name == "-" || hidden {
			continue
		}
		of := t.build(f.Type, built)
		s.named[name] = member{shape: of, merged: strings.Contains(f.Tag.Get("patchStrategy"), "merge")}
		switch {
		case s.form != formUnion:
		case inner.Kind() == reflect.Struct || inner.Kind() == reflect.Map:
			s.object = of
		case inner.Kind() == reflect.Slice:
			s.list = of
		}
	}
}

// addNumbers reads the struct tags of generated types, such as protobuf:"bytes,2,rep,name=containers".
func (t *Types) addNumbers(s *shape, typ reflect.Type, built map[reflect.Type]*shape) {
	for f := range typ.Fields() {
		_, rest, _ := strings.Cut(f.Tag.Get("protobuf"), ",")
		text, _, _ := strings.Cut(rest, ",")
		number, err := strconv.Atoi(text)
		if err != nil || number < 1 || number > maxFieldNumber {
			continue
		}
		for len(s.numbered) <= number {
			s.numbered = append(s.numbered, nil)
		}
		s.numbered[number] = t.build(f.Type, built)
	}
}

// field finds a struct's field by a JSON key, including its quotes. Like encoding/json, it falls back to ignoring case.
func (s *shape) field(quoted []byte) (member, bool) {
	const longestKey = 1024
	if f, ok := s.named[string(quoted[1:len(quoted)-1])]; ok || len(quoted) > longestKey {
		return f, ok
	}
	key := unquote(quoted)
	if f, ok := s.named[key]; ok {
		return f, true
	}
	length := utf8.RuneCountInString(key)
	for name, f := range s.named {
		if len(name) == length && strings.EqualFold(name, key) {
			return f, true
		}
	}
	return member{}, false
}

func unquote(quoted []byte) string {
	key := string(quoted[1 : len(quoted)-1])
	if strings.Contains(key, `\`) {
		var unescaped string
		_ = json.Unmarshal(quoted, &unescaped) // the decoder reports a syntax error
		return unescaped
	}
	return key
}

// slot is the memory that a value takes in a list or a map.
func (s *shape) slot() int64 {
	if s == nil {
		return listItem
	}
	return s.size
}

// target follows pointers, and returns the memory that they point to.
func (s *shape) target() (_ *shape, allocated int64) {
	for s != nil && s.form == formPointer {
		s = s.elem
		allocated += s.slot()
	}
	return s, allocated
}
