package crd

import (
	"maps"
	"slices"
)

// maxUnknown bounds how many unknown fields are told about; all are removed.
const maxUnknown = 100

func isMeta(name string) bool { return name == "apiVersion" || name == "kind" || name == "metadata" }

// pruner removes unknown fields, and null where the schema neither allows it nor has a default.
type pruner struct {
	keepNulls bool
	unknown   []string
}

// prune prunes an object and returns the paths of its unknown fields. Those in the metadata of embedded resources come last.
func prune(object map[string]any, root *node) []string {
	var p pruner
	p.value(object, root, newTrail(), true, false)
	slices.Sort(p.unknown)
	unknown := append(p.unknown, coerceEmbedded(root, object)...)
	return unknown[:min(len(unknown), maxUnknown)]
}

// value prunes one value. Whole means that it is a resource, whose apiVersion, kind and metadata are always known. Preserve means
// that it is an item of a list that preserves unknown fields.
func (p *pruner) value(v any, n *node, at trail, whole, preserve bool) {
	if n == nil && preserve {
		return
	}
	var items *node
	if n != nil {
		items, whole, preserve = n.items, whole || n.embedded, preserve || n.preserve
	}
	switch v := v.(type) {
	case map[string]any:
		for name, each := range v {
			switch c := n.child(name); {
			case each == nil && c.dropsNull() && !p.keepNulls:
				delete(v, name)
			case whole && isMeta(name):
				if len(at) > 0 && !p.keepNulls { // the schema has no effect on the object's own metadata
					dropNulls(each, c)
				}
			case c != nil || n != nil && n.open:
				p.value(each, c, at.field(nil, name), false, false)
			case !preserve:
				if len(p.unknown) < maxUnknown {
					p.unknown = append(p.unknown, at.field(nil, name).dotted())
				}
				delete(v, name)
			}
		}
	case []any:
		for i, each := range v {
			p.value(each, items, at.index(i), false, preserve)
		}
	}
}

// dropNulls prunes nulls, and keeps unknown fields.
func dropNulls(v any, n *node) {
	walk(n, nil, v, func(*node) bool { return true }, func(n *node, _ trail, v any) {
		object, _ := v.(map[string]any)
		maps.DeleteFunc(object, func(name string, each any) bool { return each == nil && n.child(name).dropsNull() })
	})
}

// dropsNull reports whether a field with this schema, which may be nil, is pruned if it is null.
func (n *node) dropsNull() bool { return n != nil && !n.nullable && !n.hasDef }

// copyValue copies a JSON value.
func copyValue(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			out[k] = copyValue(e)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			out[i] = copyValue(e)
		}
		return out
	}
	return v
}
