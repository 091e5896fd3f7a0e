package mismatch

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// member is what a value is decoded into. The zero value is an unknown field.
type member struct {
	typ    reflect.Type
	quoted bool // its tag has the option "string"
}

// membersOf returns a struct's fields by their names in JSON. A field hides those that are embedded more deeply.
func membersOf(t reflect.Type) map[string]member {
	members := map[string]member{}
	structs := []reflect.Type{t}
	for i := 0; i < len(structs); i++ {
		for f := range structs[i].Fields() {
			tag := f.Tag.Get("json")
			options := strings.Split(tag, ",")
			name, inner := cmp.Or(options[0], f.Name), indirect(f.Type)
			embedded := f.Anonymous && inner.Kind() == reflect.Struct
			switch {
			case tag == "-", !f.IsExported() && !embedded:
			case embedded && options[0] == "":
				if !slices.Contains(structs, inner) {
					structs = append(structs, inner)
				}
			case members[name].typ == nil:
				members[name] = member{typ: f.Type, quoted: slices.Contains(options[1:], "string")}
			}
		}
	}
	return members
}

func (m member) decode(raw []byte) error {
	if !m.quoted {
		return decode(raw, m.typ)
	}
	wrapper := reflect.StructOf([]reflect.StructField{{Name: "V", Type: m.typ, Tag: `json:",string"`}})
	return decode(fmt.Appendf(nil, `{"V":%s}`, raw), wrapper)
}
