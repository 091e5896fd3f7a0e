package mismatch

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"

	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"
)

const maxErrors = 16

// Error is a decoder's error together with the values that caused it.
type Error struct {
	Name   string // the document's metadata.name, if it has one
	Fields field.ErrorList
	cause  error
}

func (e *Error) Error() string { return e.Fields.ToAggregate().Error() }

// Unwrap returns the decoder's error.
func (e *Error) Unwrap() error { return e.cause }

// Locate returns an *Error for a document that could not be decoded into t. It returns cause if no field is at fault.
func Locate(cause error, document []byte, t reflect.Type) error {
	if !json.Valid(document) { // this also bounds the depth
		return cause
	}
	s := search{document: document, decoder: json.NewDecoder(bytes.NewReader(document)), fields: map[reflect.Type]map[string]member{}}
	s.value(member{typ: t}, nil)
	if len(s.found) == 0 {
		return cause
	}
	var head struct{ Metadata struct{ Name string } }
	_ = json.Unmarshal(document, &head) // The name may be one of the faults.
	return &Error{Name: shorten(head.Metadata.Name), Fields: s.found, cause: cause}
}

// search reads a valid document once. Its methods consume one value, and return false to stop the search.
type search struct {
	document []byte
	decoder  *json.Decoder
	fields   map[reflect.Type]map[string]member
	found    field.ErrorList
}

func (s *search) value(m member, at *field.Path) bool {
	t := indirect(m.typ)
	first := bytes.TrimLeft(s.document[s.decoder.InputOffset():], " \t\r\n:,")[0]
	switch {
	case t == nil || decodesItself(t):
	case first == '{' && (t.Kind() == reflect.Struct || t.Kind() == reflect.Map):
		return s.each(func(int) bool { return s.entry(t, at) })
	case first == '[' && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array):
		return s.each(func(i int) bool { return s.value(member{typ: t.Elem()}, at.Index(i)) })
	}
	var raw json.RawMessage
	if at == nil || s.decoder.Decode(&raw) != nil {
		return false
	}
	if t == nil { // an unknown field
		return true
	}
	if err := m.decode(raw); err != nil {
		return s.report(at, shown(raw), m.requirement(raw, err))
	}
	return true
}

// each consumes a list or an object.
func (s *search) each(item func(i int) bool) bool {
	if _, err := s.decoder.Token(); err != nil {
		return false
	}
	for i := 0; s.decoder.More(); i++ {
		if !item(i) {
			return false
		}
	}
	_, err := s.decoder.Token()
	return err == nil
}

// entry consumes a key of a struct or a map, and its value.
func (s *search) entry(t reflect.Type, at *field.Path) bool {
	token, _ := s.decoder.Token()
	key, ok := token.(string)
	if !ok {
		return false
	}
	if t.Kind() == reflect.Struct {
		if s.fields[t] == nil {
			s.fields[t] = membersOf(t)
		}
		return s.value(s.fields[t][key], at.Child(key))
	}
	if t.Key() != reflect.TypeFor[string]() {
		alone, _ := json.Marshal(map[string]any{key: nil})
		err := decode(alone, reflect.MapOf(t.Key(), reflect.TypeFor[any]()))
		if err != nil && !s.report(at, shorten(key), "invalid key: "+expectation(t.Key(), err)) {
			return false
		}
	}
	return s.value(member{typ: t.Elem()}, at.Child(key))
}

func (s *search) report(at *field.Path, value any, detail string) bool {
	problem := field.TypeInvalid(at, value, detail)
	problem.Field = shorten(problem.Field)
	s.found = append(s.found, problem)
	return len(s.found) < maxErrors
}

func decode(data []byte, t reflect.Type) error {
	return kjson.UnmarshalCaseSensitivePreserveInts(data, reflect.New(t).Interface())
}

func decodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

func indirect(t reflect.Type) reflect.Type {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}
