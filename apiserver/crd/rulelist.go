package crd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
)

// celList presents a list to CEL rules. Items are converted when they are read.
func celList(n *node, items []any) ref.Val {
	list := types.NewDynamicList(itemAdapter{n.items}, items)
	switch n.listType {
	case listSet, listMap:
		return unordered{ordered{list}, n, items}
	case "", listAtomic:
		return ordered{list}
	}
	return types.NewErr("invalid x-kubernetes-list-type, expected 'map', 'set' or 'atomic' but got %s", n.listType)
}

// itemAdapter converts the items of a list.
type itemAdapter struct{ items *node }

// NativeToValue implements types.Adapter.
func (a itemAdapter) NativeToValue(v any) ref.Val {
	if converted, ok := v.(ref.Val); ok {
		return converted
	}
	return celValue(a.items, v)
}

// ordered is an atomic list.
type ordered struct{ traits.Lister }

// Equal compares item by item. Unlike cel-go's lists, it fails if a comparison fails.
func (l ordered) Equal(other ref.Val) ref.Val {
	o, ok := other.(traits.Lister)
	if !ok {
		return types.MaybeNoSuchOverloadErr(other)
	}
	if l.Size() != o.Size() {
		return types.False
	}
	for mine, theirs := l.Iterator(), o.Iterator(); mine.HasNext() == types.True; {
		if equal := mine.Next().Equal(theirs.Next()); equal != types.True {
			return equal
		}
	}
	return types.True
}

// Contains fails if no item is equal to v and a comparison fails.
func (l ordered) Contains(v ref.Val) ref.Val {
	var out ref.Val = types.False
	for it := l.Iterator(); it.HasNext() == types.True; {
		if equal := it.Next().Equal(v); equal == types.True {
			return equal
		} else if out == types.False {
			out = equal
		}
	}
	return out
}

// unordered is a set or a map list, whose order means nothing to rules. Source: KEP-2876, "lists of type set and map".
type unordered struct {
	traits.Lister
	node *node
	raw  []any // nil for the result of Add
}

// Equal compares without regard to order.
func (u unordered) Equal(other ref.Val) ref.Val {
	o, ok := other.(traits.Lister)
	if !ok {
		return types.MaybeNoSuchOverloadErr(other)
	}
	if u.Size() != o.Size() {
		return types.False
	}
	identify := u.key
	if u.raw != nil && u.node.listType == listMap {
		// With an escaped key, rawKey makes a list differ from itself, and self == oldSelf would block every update of a stored object.
		if same, ok := o.(unordered); ok && slices.ContainsFunc(u.node.keys, needsEscape) && jsonvalue.Equal(u.raw, same.raw) {
			return types.True
		}
		identify = u.rawKey
	}
	mine, where, failed := u.index(identify)
	if failed != nil {
		return failed
	}
	matched := make(map[int]bool, len(where))
	for it := o.Iterator(); it.HasNext() == types.True; {
		item := it.Next()
		key, failed := identify(item)
		if failed != nil {
			return failed
		}
		i, ok := where[key]
		if !ok {
			return types.False
		}
		if u.node.listType == listMap {
			if equal := mine[i].Equal(item); equal != types.True {
				return equal
			}
		}
		matched[i] = true
	}
	return types.Bool(len(matched) == len(where))
}

// Add is the union. An item of other replaces the one with the same key.
func (u unordered) Add(other ref.Val) ref.Val {
	o, ok := other.(traits.Lister)
	if !ok {
		return types.MaybeNoSuchOverloadErr(other)
	}
	out, where, failed := u.index(u.key)
	if failed != nil {
		return failed
	}
	for it := o.Iterator(); it.HasNext() == types.True; {
		item := it.Next()
		key, failed := u.key(item)
		if failed != nil {
			return failed
		}
		if i, ok := where[key]; ok {
			out[i] = item
			continue
		}
		if u.node.listType == listSet {
			where[key] = len(out)
		}
		out = append(out, item)
	}
	return unordered{types.NewRefValList(types.DefaultTypeAdapter, out), u.node, nil}
}

// index returns the items and their positions by key, or an error value.
func (u unordered) index(identify func(ref.Val) (any, ref.Val)) (items []ref.Val, where map[any]int, failed ref.Val) {
	where = map[any]int{}
	for it := u.Iterator(); it.HasNext() == types.True; {
		item := it.Next()
		key, failed := identify(item)
		if failed != nil {
			return nil, nil, failed
		}
		where[key] = len(items)
		items = append(items, item)
	}
	return items, where, nil
}

// key identifies an item, or returns an error value.
func (u unordered) key(item ref.Val) (key any, failed ref.Val) {
	if u.node.listType == listMap {
		var b strings.Builder
		if m, ok := item.(traits.Mapper); ok {
			for _, k := range u.node.keys {
				if v, ok := m.Find(types.String(k)); ok && !types.IsError(v) {
					fmt.Fprintf(&b, "%#v", v.Value())
				}
				b.WriteByte(',')
			}
		}
		return b.String(), nil
	}
	switch item.(type) {
	case traits.Lister, traits.Mapper:
		return nil, types.NewErr("listSet operations are only supported on lists of scalar values")
	case types.String, types.Int, types.Uint, types.Double, types.Bool, *types.Err:
		return item, nil
	}
	return fmt.Sprintf("%#v", item.Value()), nil
}

func needsEscape(name string) bool {
	escaped, _ := expr.Escape(name)
	return escaped != name
}

// rawKey identifies an item of a map list as kube-apiserver's comparison does. It looks for the escaped names of the keys in the
// JSON object, so a key such as namespace does not count. An item that is not an object matches no other.
func (u unordered) rawKey(item ref.Val) (key any, failed ref.Val) {
	object, ok := item.Value().(map[string]any)
	if !ok {
		return new(int), nil
	}
	var b strings.Builder
	for _, k := range u.node.keys {
		if escaped, ok := expr.Escape(k); ok {
			k = escaped
		}
		fmt.Fprintf(&b, "%T%#[1]v,", object[k])
	}
	return b.String(), nil
}
