package laterfields

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Finder finds the later fields in the values of one Go type. A nil Finder finds none.
type Finder struct {
	fields []field // of a struct: those that are later ones, or lead to some
	elem   *Finder // of a pointer, slice, array or map
	leads  bool    // some value of the type has a later field
}

type field struct {
	index int
	path  string  // a dot and the JSON name; empty for an embedded struct
	below *Finder // nil for a later field
}

// Of returns the Finder for a type, or nil if it has no later fields.
func Of(t reflect.Type) *Finder { return table(served).finder(t) }

// Is reports whether a field of the struct type t is a later one.
func Is(t reflect.Type, f reflect.StructField) bool {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	properties, known := table(served).line(modelOf(t))
	properties = " " + properties + " "
	return known && name != "" && !strings.Contains(properties, " "+name+" ") && !strings.Contains(properties, " "+name+"=")
}

// Find returns the paths of the later fields that are set in obj.
func (f *Finder) Find(obj any) []string { return f.paths(obj, false) }

// Drop is Find, and also clears the fields. obj must be a pointer to a value that shares no memory with another.
func (f *Finder) Drop(obj any) []string { return f.paths(obj, true) }

func (f *Finder) paths(obj any, drop bool) []string {
	if f == nil {
		return nil
	}
	paths := f.walk(reflect.ValueOf(obj), drop)
	for i := range paths {
		paths[i] = strings.TrimPrefix(paths[i], ".")
	}
	return paths
}

// walk builds paths on its way back, so that a value without later fields needs none.
func (f *Finder) walk(v reflect.Value, drop bool) (paths []string) {
	add := func(prefix string, below []string) {
		for _, path := range below {
			paths = append(paths, prefix+path)
		}
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return f.elem.walk(v.Elem(), drop)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if below := f.elem.walk(v.Index(i), drop); below != nil {
				add(fmt.Sprintf("[%d]", i), below)
			}
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			own := reflect.New(value.Type()).Elem() // The value in the map cannot be changed in place.
			own.Set(value)
			below := f.elem.walk(own, drop)
			if below != nil {
				add(fmt.Sprintf(".%v", key), below)
			}
			if below != nil && drop {
				v.SetMapIndex(key, own)
			}
		}
		slices.Sort(paths)
	case reflect.Struct:
		for _, each := range f.fields {
			switch value := v.Field(each.index); {
			case each.below != nil:
				add(each.path, each.below.walk(value, drop))
			case !value.IsZero():
				paths = append(paths, each.path)
				if drop {
					value.SetZero()
				}
			}
		}
	}
	return paths
}

// builder compares Go types with the table.
type builder struct {
	table table
	made  map[typeAt]*Finder
}

// typeAt is a Go type with the model that describes it at its position, if that is known. A later release may rename or move a type, so the
// model of a field takes precedence over the name of its Go type.
type typeAt struct {
	goType reflect.Type
	model  string
}

func (t table) finder(of reflect.Type) *Finder {
	b := builder{table: t, made: map[typeAt]*Finder{}}
	root := b.finder(of, "")
	// Types may contain themselves, so it takes several passes to learn which lead to a later field.
	leads := func(f field) bool { return f.below == nil || f.below.leads }
	for more := true; more; {
		more = false
		for _, f := range b.made {
			newlyLeads := !f.leads && ((f.elem != nil && f.elem.leads) || slices.ContainsFunc(f.fields, leads))
			if newlyLeads {
				f.leads, more = true, true
			}
		}
	}
	if !root.leads {
		return nil
	}
	for _, f := range b.made {
		f.fields = slices.DeleteFunc(f.fields, func(f field) bool { return !leads(f) })
	}
	return root
}

func (b *builder) finder(t reflect.Type, model string) *Finder {
	if f := b.made[typeAt{t, model}]; f != nil {
		return f
	}
	f := &Finder{}
	b.made[typeAt{t, model}] = f
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		f.elem = b.finder(t.Elem(), model)
	case reflect.Struct:
		f.fields = b.fields(t, cmp.Or(model, modelOf(t)))
	}
	return f
}

func (b *builder) fields(t reflect.Type, model string) (fields []field) {
	properties := b.table.properties(model)
	for i := range t.NumField() {
		f := t.Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch below, declared := properties[name]; {
		case name == "-" || (!f.IsExported() && !f.Anonymous):
		case name == "" && f.Anonymous:
			fields = append(fields, field{index: i, below: b.finder(f.Type, model)})
		case declared || properties == nil:
			fields = append(fields, field{index: i, path: "." + cmp.Or(name, f.Name), below: b.finder(f.Type, below)})
		default:
			fields = append(fields, field{index: i, path: "." + name})
		}
	}
	return fields
}
