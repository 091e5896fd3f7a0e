package crd

import (
	"strconv"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
)

// unchanged reports whether a value counts as unchanged for validation ratcheting (KEP-4008). The order of a map list does not
// count. An object with a field that has no schema is never unchanged, unless it is inside an atomic list.
func unchanged(n *node, v, old any) bool {
	switch v := v.(type) {
	case map[string]any:
		before, ok := old.(map[string]any)
		if !ok || len(before) != len(v) {
			return false
		}
		for name, each := range v {
			was, had := before[name]
			if c := n.child(name); !had || c == nil || !unchanged(c, each, was) {
				return false
			}
		}
		return true
	case []any:
		before, ok := old.([]any)
		if !ok || len(before) != len(v) {
			return false
		}
		if n.listType != listMap {
			return jsonvalue.Equal(v, before)
		}
		find := oldItems(n, before)
		for _, each := range v {
			if was := find.match(each); was == nil || !unchanged(n.items, each, was) {
				return false
			}
		}
		return true
	}
	return jsonvalue.Equal(v, old)
}

// itemIndex finds the items of a map list by their keys. The zero value finds nothing.
type itemIndex struct {
	keys  []string
	items map[string]any
}

// oldItems indexes the previous value of a list. Only the items of a map list can be correlated.
func oldItems(n *node, old any) itemIndex {
	list, _ := old.([]any)
	if n.listType != listMap || len(list) == 0 {
		return itemIndex{}
	}
	index := itemIndex{n.keys, make(map[string]any, len(list))}
	for _, each := range list {
		if key, ok := itemKey(n.keys, each); ok && index.items[key] == nil {
			index.items[key] = each
		}
	}
	return index
}

// match returns the item with the same keys, or nil.
func (x itemIndex) match(item any) any {
	if x.items == nil {
		return nil
	}
	if key, ok := itemKey(x.keys, item); ok {
		return x.items[key]
	}
	return nil
}

// itemKey identifies an item of a map list. It returns false if a key is missing or is not a scalar.
func itemKey(keys []string, item any) (string, bool) {
	object, _ := item.(map[string]any)
	out := make([]byte, 0, 64)
	for _, k := range keys {
		switch v := object[k].(type) {
		case string:
			out = strconv.AppendQuote(out, v)
		case int64:
			out = strconv.AppendInt(out, v, 10)
		case float64:
			out = strconv.AppendFloat(out, v, 'e', -1, 64)
		case bool:
			out = strconv.AppendBool(out, v)
		default:
			return "", false
		}
		out = append(out, ',')
	}
	return string(out), true
}
