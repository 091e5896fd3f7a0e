package fieldmanager

import (
	"maps"
	"reflect"
	"slices"

	"sigs.k8s.io/structured-merge-diff/v6/value"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
)

// missing represents an absent field, as opposed to a null one.
type missing struct{}

func fieldOf(object map[string]any, name string) any {
	if v, ok := object[name]; ok {
		return v
	}
	return missing{}
}

// sameValue compares as structured-merge-diff does, to which 1 and 1.0 are equal.
func sameValue(a, b any) bool {
	if jsonvalue.Equal(a, b) {
		return true
	}
	return a != any(missing{}) && b != any(missing{}) && value.Equals(value.NewValueInterface(a), value.NewValueInterface(b))
}

// granular returns the content of a value whose parts have owners of their own. Both results are empty for a leaf.
func (l *layout) granular(v any) (object map[string]any, list []any) {
	if !l.atomicMap {
		object, _ = v.(map[string]any)
	}
	if !l.atomicList {
		list, _ = v.([]any)
	}
	return object, list
}

// json compares two values that fit a layout, of which one may be missing. It returns nil if they are the same.
func (c *comparison) json(l *layout, element string, old, now any) *tree {
	if jsonvalue.Equal(old, now) {
		return nil
	}
	added, removed := old == any(missing{}), now == any(missing{})
	oldObject, oldList := l.granular(old)
	object, list := l.granular(now)
	leaf := len(oldObject)+len(oldList)+len(object)+len(list) == 0
	if leaf && sameValue(old, now) {
		return nil
	}
	changesType := !leaf && !added && !removed && reflect.TypeOf(old) != reflect.TypeOf(now)
	if changesType {
		c.strange = true
		return nil
	}
	out := c.trees.make(element)
	c.jsonFields(l, out, oldObject, object)
	if len(oldList)+len(list) > 0 {
		c.jsonItems(l, out, oldList, list)
	}
	out.member, out.gone, c.gone = added || (leaf && !removed), removed, c.gone || removed
	if !out.member && !out.gone && len(out.below) == 0 {
		return nil
	}
	return out
}

func (c *comparison) jsonFields(l *layout, out *tree, old, now map[string]any) {
	compare := func(name string) {
		if t := c.json(l.field(name), "", fieldOf(old, name), fieldOf(now, name)); t != nil {
			t.element, c.strange = "f:"+name, c.strange || !plainText(name)
			out.grow(t)
		}
	}
	for name := range now {
		compare(name)
	}
	for name := range old {
		if _, ok := now[name]; !ok {
			compare(name)
		}
	}
}

func (c *comparison) jsonItems(l *layout, out *tree, old, now []any) {
	before := make(map[string]any, len(old))
	for i, element := range l.elements(old) {
		before[element] = old[i]
	}
	for i, element := range l.elements(now) {
		out.grow(c.json(l.items, element, fieldOf(before, element), now[i]))
		delete(before, element)
	}
	for element, item := range before {
		out.grow(c.json(l.items, element, item, missing{}))
	}
}

// specified returns the fields that an apply configuration owns through a value.
func (c *comparison) specified(l *layout, element string, v any) *tree {
	out := c.trees.make(element)
	object, list := l.granular(v)
	out.member = len(object) == 0 && list == nil
	for name, each := range object {
		t := c.specified(l.field(name), "f:"+name, each)
		if _, declared := l.fields[name]; !declared {
			t.member = true
		}
		c.strange = c.strange || !plainText(name)
		out.grow(t)
	}
	for i, element := range l.elements(list) {
		t := c.specified(l.items, element, list[i])
		t.member = true
		out.grow(t)
	}
	return out
}

// merged merges a configuration into a live value, which may be missing. The result shares memory with both.
func (c *comparison) merged(l *layout, live, config any) any {
	liveObject, liveList := l.granular(live)
	object, list := l.granular(config)
	switch {
	case len(liveObject)+len(liveList) == 0:
		return config
	case reflect.TypeOf(live) != reflect.TypeOf(config):
		c.strange = true
		return nil
	case len(liveList) > 0:
		return c.mergedItems(l, liveList, list)
	}
	out := maps.Clone(liveObject)
	for name, each := range object {
		out[name] = c.merged(l.field(name), fieldOf(liveObject, name), each)
	}
	return out
}

// mergedItems handles a configuration that keeps the order of the live items, and adds items only after the last of them.
func (c *comparison) mergedItems(l *layout, live, config []any) []any {
	positions := make(map[string]int, len(live))
	for i, element := range l.elements(live) {
		positions[element] = i
	}
	out, last := slices.Clone(live), -1
	for i, element := range l.elements(config) {
		switch at, ok := positions[element]; {
		case ok && at > last:
			out[at], last = c.merged(l.items, live[at], config[i]), at
		case !ok && last == len(live)-1:
			out = append(out, config[i])
		default:
			c.strange = true
		}
	}
	return out
}

// hasNull reports whether an apply configuration has a null outside of atomic values, which has rules of its own.
func (l *layout) hasNull(v any) bool {
	object, list := l.granular(v)
	for name, each := range object {
		if l.field(name).hasNull(each) {
			return true
		}
	}
	return v == nil || slices.ContainsFunc(list, l.items.hasNull)
}
