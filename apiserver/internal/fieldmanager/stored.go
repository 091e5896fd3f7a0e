package fieldmanager

import (
	_ "embed"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"

	smdschema "sigs.k8s.io/structured-merge-diff/v6/schema"
)

// storedTypes are the merge types of the built-in kinds, made of their schemas by
//
//	go test ./apiserver/internal/fieldmanager -run TestStoredTypes -args -write
//
// in a form that is read a hundred times faster: a table of strings, each as its length and bytes; the number of types; and for each
// its name and the length of what describes it. Numbers are varints, and strings their place in the table.
//
//go:embed types.bin
var storedTypes []byte

// Flags of what follows.
const (
	isScalar = 1 << iota
	isList
	isMap
	isNamed
	isRelated
	isNullable
)

// storedIndex is the start of every reader of storedTypes, and is never changed.
var storedIndex = sync.OnceValue(func() typeReader { return *newTypeReader(storedTypes) })

// storedClosure returns a built-in type with all that it refers to, or nil.
func storedClosure(name string) []smdschema.TypeDef {
	r := storedIndex()
	return r.closure(name)
}

// typeReader reads merge types. Its copies share the tables.
type typeReader struct {
	strings []string
	types   map[string][]byte
	rest    []byte
}

func newTypeReader(data []byte) *typeReader {
	r := &typeReader{rest: data}
	r.strings = make([]string, r.number())
	for i := range r.strings {
		n := r.number()
		r.strings[i], r.rest = string(r.rest[:n]), r.rest[n:]
	}
	count := r.number()
	r.types = make(map[string][]byte, count)
	for range count {
		name, n := r.text(), r.number()
		r.types[name], r.rest = r.rest[:n], r.rest[n:]
	}
	return r
}

// closure is a type with all that it refers to; nil when it is not there.
func (r *typeReader) closure(name string) []smdschema.TypeDef {
	if r.types[name] == nil {
		return nil
	}
	var out []smdschema.TypeDef
	read := map[string]bool{}
	for open := []string{name}; len(open) > 0; {
		next := open[len(open)-1]
		open = open[:len(open)-1]
		data, ok := r.types[next]
		if !ok || read[next] {
			continue
		}
		read[next], r.rest = true, data
		def := smdschema.TypeDef{Name: next, Atom: r.atom(r.number())}
		out = append(out, def)
		open = append(open, refersTo(def.Atom)...)
	}
	return out
}

// refersTo are the names that an atom refers to.
func refersTo(a smdschema.Atom) []string {
	var out []string
	ref := func(t smdschema.TypeRef) {
		if t.NamedType != nil {
			out = append(out, *t.NamedType)
		}
		out = append(out, refersTo(t.Inlined)...)
	}
	if a.List != nil {
		ref(a.List.ElementType)
	}
	if a.Map != nil {
		ref(a.Map.ElementType)
		for i := range a.Map.Fields {
			ref(a.Map.Fields[i].Type)
		}
	}
	return out
}

func (r *typeReader) number() int {
	v, n := binary.Uvarint(r.rest)
	r.rest = r.rest[n:]
	return int(v)
}

func (r *typeReader) text() string { return r.strings[r.number()] }

func (r *typeReader) atom(flags int) smdschema.Atom {
	var a smdschema.Atom
	if flags&isScalar != 0 {
		a.Scalar = new(smdschema.Scalar(r.text()))
	}
	if flags&isList != 0 {
		a.List = &smdschema.List{ElementType: r.ref(), ElementRelationship: smdschema.ElementRelationship(r.text())}
		for range r.number() {
			a.List.Keys = append(a.List.Keys, r.text())
		}
	}
	if flags&isMap != 0 {
		a.Map = &smdschema.Map{ElementType: r.ref(), ElementRelationship: smdschema.ElementRelationship(r.text())}
		if n := r.number(); n > 0 {
			a.Map.Fields = make([]smdschema.StructField, n)
		}
		for i := range a.Map.Fields {
			f := &a.Map.Fields[i]
			f.Name, f.Type = r.text(), r.ref()
			if text := r.text(); text != "" {
				if err := json.Unmarshal([]byte(text), &f.Default); err != nil {
					panic(fmt.Sprintf("fieldmanager: the data of this program: %v", err)) // no input: a test reads all of it
				}
			}
		}
	}
	return a
}

func (r *typeReader) ref() smdschema.TypeRef {
	flags := r.number()
	t := smdschema.TypeRef{Nullable: flags&isNullable != 0}
	if flags&isNamed != 0 {
		t.NamedType = new(r.text())
	}
	if flags&isRelated != 0 {
		t.ElementRelationship = new(smdschema.ElementRelationship(r.text()))
	}
	t.Inlined = r.atom(flags)
	return t
}
