package fieldmanager

import (
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// newSet writes the set of paths that a new object has: what comparing it with an empty one gives, without a tree. Most objects are written
// for the first time, and most that they say is new.
type newSet struct {
	out     []byte
	strange bool // something was met that only structured-merge-diff knows: the outcome is void

	// What lists and maps are put in order with. Those within them use what is behind.
	text  []byte // which only grows while items refer to it
	items []newItem
}

// newItem is an element of a list or a map.
type newItem struct {
	element string // in its serialized form, or a key; in text, for lists
	value   reflect.Value
}

// there is what an empty object has in a field's place.
type there uint8

const (
	absent there = iota
	null         // or another value without anything inside
	zeroed       // a struct
)

// thereOf is what an empty object has in a field.
func thereOf(f *field, zero reflect.Value) there {
	switch v := f.present(zero); {
	case !v.IsValid():
		return absent
	case v.Kind() == reflect.Struct:
		return zeroed
	}
	return null
}

// object writes the set of a whole object. It reports whether there is anything in it.
func (n *newSet) object(s *shape, obj any, visit func(parent, name string) bool) bool {
	if s.form != fields {
		n.strange = true
		return false
	}
	v := reflect.ValueOf(obj).Elem()
	n.out = append(n.out[:0], '{')
	for i := range s.fields {
		f := &s.fields[i]
		if !visit("", f.name) {
			continue
		}
		if f.name != "metadata" {
			n.field(f, f.empties, v)
			continue
		}
		start := n.begin(f)
		inner := len(n.out)
		meta := f.of(v)
		for j := range f.shape.fields {
			if g := &f.shape.fields[j]; visit("metadata", g.name) {
				n.field(g, g.empties, meta)
			}
		}
		n.end(start, inner, false)
	}
	some := len(n.out) > 1
	n.close()
	return some
}

// begin writes the element of a field, and answers where.
func (n *newSet) begin(f *field) int {
	start := len(n.out)
	n.out = append(n.out, f.begun...)
	return start
}

// end ends what begin has begun. An element that is no path, and has none below, is taken back.
func (n *newSet) end(start, inner int, member bool) {
	if len(n.out) == inner && !member {
		n.out = n.out[:start]
		return
	}
	n.close()
	n.out = append(n.out, ',')
}

// close ends an object, whose elements each have a comma behind.
func (n *newSet) close() {
	if last := len(n.out) - 1; n.out[last] == ',' {
		n.out = n.out[:last]
	}
	n.out = append(n.out, '}')
}

// field writes a field of a struct, in whose place an empty object has something or not.
func (n *newSet) field(f *field, before there, v reflect.Value) {
	v = f.present(v)
	if !v.IsValid() {
		n.strange = n.strange || before != absent
		return
	}
	n.value(f.shape, n.begin(f), before, v)
}

// value writes what is below an element, which has begun at start, and ends it.
func (n *newSet) value(s *shape, start int, before there, v reflect.Value) {
	if s.form == scalar {
		n.leaf(start, before, v)
		return
	}
	if s.opaque && v.Kind() == reflect.Slice && v.Len() > 0 { // it is new whatever its items are, as the versions of a CRD
		n.out = append(n.out, '}', ',')
		return
	}
	in := inside(v)
	if s.form == strange {
		n.strange = n.strange || in.IsValid() || before == zeroed
		n.leaf(start, before, v)
		return
	}
	inner := len(n.out)
	if before == absent {
		n.out = append(n.out, `".":{},`...)
	}
	below, some := len(n.out), false
	switch {
	case !in.IsValid():
	case s.form == fields:
		at := place(in)
		for i := range s.fields {
			if at != nil && s.omits[i].in(at) {
				continue
			}
			f := &s.fields[i]
			here := absent
			if before == zeroed {
				here = f.empties
			}
			if p := f.present(in); p.IsValid() {
				some = true
				n.value(f.shape, n.begin(f), here, p)
			} else if here != absent {
				n.strange = true
			}
		}
	case s.form == entries:
		some = in.Len() > 0
		n.entries(s, in)
	default:
		some = in.Len() > 0
		n.list(s, in)
	}
	if !some { // which keeps null and empty apart
		n.out = n.out[:inner]
		n.leaf(start, before, v)
		return
	}
	if len(n.out) == below {
		n.out = n.out[:inner] // a path by itself has no "."
	}
	n.end(start, inner, before == absent)
}

// leaf ends an element whose value counts as a whole.
func (n *newSet) leaf(start int, before there, v reflect.Value) {
	if before != absent {
		c := comparison{}
		same := c.same(reflect.New(v.Type()).Elem(), v)
		if n.strange = n.strange || c.strange; same {
			n.out = n.out[:start]
			return
		}
	}
	n.out = append(n.out, '}', ',')
}

// entries writes what is in a map. The values are only looked at when there may be something below them.
func (n *newSet) entries(s *shape, v reflect.Value) {
	first := len(n.items)
	if plain, ok := v.Interface().(map[string]string); ok {
		for key := range plain {
			n.items = append(n.items, newItem{element: key})
		}
	} else {
		key := reflect.New(v.Type().Key()).Elem()
		for it := v.MapRange(); it.Next(); {
			key.SetIterKey(it)
			item := newItem{element: key.String()}
			if s.elem.form != scalar {
				item.value = it.Value()
			}
			n.items = append(n.items, item)
		}
	}
	slices.SortFunc(n.items[first:], func(a, b newItem) int { return strings.Compare(a.element, b.element) })
	for i := first; i < len(n.items) && !n.strange; i++ {
		item := n.items[i]
		n.strange = !plainText(item.element)
		start := len(n.out)
		n.out = append(append(append(n.out, `"f:`...), item.element...), `":{`...)
		n.value(s.elem, start, absent, item.value)
	}
	n.drop(first, len(n.text))
}

func (n *newSet) list(s *shape, v reflect.Value) {
	first, text := len(n.items), len(n.text)
	for i := range v.Len() {
		item, from, ok := v.Index(i), len(n.text), false
		n.text, ok = s.appendElement(n.text, inside(item))
		n.strange = n.strange || !ok
		n.items = append(n.items, newItem{unsafe.String(unsafe.SliceData(n.text[from:]), len(n.text)-from), item})
	}
	if mine := n.items[first:]; len(mine) > 1 && !n.strange {
		slices.SortFunc(mine, func(a, b newItem) int { return compareElements(a.element, b.element) })
		for i := range mine[1:] {
			n.strange = n.strange || mine[i].element == mine[i+1].element // a case for structured-merge-diff
		}
	}
	for i := first; i < len(n.items) && !n.strange; i++ {
		start := len(n.out)
		n.out = append(appendEscaped(append(n.out, '"'), n.items[i].element), `":{`...)
		n.value(s.elem, start, absent, n.items[i].value)
	}
	n.drop(first, text)
}

// drop gives back what a list or a map has used.
func (n *newSet) drop(items, text int) {
	clear(n.items[items:])
	n.items, n.text = n.items[:items], n.text[:text]
}
