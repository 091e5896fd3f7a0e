package main

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/compat/oracle"
)

const (
	jsonPatch      = "application/json-patch+json"
	mergePatch     = "application/merge-patch+json"
	strategicPatch = "application/strategic-merge-patch+json"
	applyPatch     = "application/apply-patch+yaml"
	protobuf       = "application/vnd.kubernetes.protobuf"
)

// mergeDiff returns the merge patch that turns before into after. With a schema, it is a strategic merge patch.
func (m *mutator) mergeDiff(s *schema, before, after any) any {
	if list, ok := after.([]any); ok && s != nil && s.MergeKey != "" {
		old, _ := before.([]any)
		return m.listDiff(s, old, list)
	}
	old, wasMap := before.(map[string]any)
	now, isMap := after.(map[string]any)
	if !wasMap || !isMap {
		return after
	}
	out := map[string]any{}
	for name := range old {
		if _, ok := now[name]; !ok {
			out[name] = nil
		}
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if previous, ok := old[name]; ok && reflect.DeepEqual(previous, now[name]) {
			continue
		}
		out[name] = m.mergeDiff(s.child(name), old[name], now[name])
		list, ok := old[name].([]any)
		hadItems := ok && len(list) > 0
		if hadItems && s != nil && chance(m.r, 10) {
			directive := pick(m.r, "$deleteFromPrimitiveList/", "$setElementOrder/")
			if out[directive+name] = list; directive == "$deleteFromPrimitiveList/" {
				delete(out, name) // The patch library would apply the two in random order.
			}
		}
	}
	if s != nil && chance(m.r, 3) {
		if chance(m.r, 50) {
			out["$patch"] = pick(m.r, "replace", "delete", "merge")
		} else {
			out["$retainKeys"] = slices.Sorted(maps.Keys(now))
		}
	}
	return out
}

func (m *mutator) listDiff(s *schema, before, after []any) []any {
	key := []any{s.MergeKey}
	find := func(list []any, item any) int {
		return slices.IndexFunc(list, func(other any) bool { return reflect.DeepEqual(oracle.At(other, key), oracle.At(item, key)) })
	}
	out := []any{}
	for _, item := range after {
		if i := find(before, item); i < 0 {
			out = append(out, item)
		} else if !reflect.DeepEqual(before[i], item) {
			out = append(out, oracle.Apply(m.mergeDiff(s.Items, before[i], item), oracle.Edit{Path: s.MergeKey, Value: oracle.At(item, key)}))
		}
	}
	for _, item := range before {
		if find(after, item) < 0 {
			out = append(out, map[string]any{s.MergeKey: oracle.At(item, key), "$patch": "delete"})
		}
	}
	return out
}

// operations returns a JSON patch that makes the edits, sometimes with a test, copy or move.
func (m *mutator) operations(object any, edits []oracle.Edit) []any {
	out := []any{}
	for _, e := range edits {
		path, after := oracle.SplitPath(e.Path), oracle.Apply(object, e)
		for len(path) > 1 && oracle.At(object, path[:len(path)-1]) == nil {
			path, e.Remove = path[:len(path)-1], false
		}
		pointer := ""
		for _, step := range path {
			pointer += "/" + strings.NewReplacer("~", "~0", "/", "~1").Replace(fmt.Sprint(step))
		}
		op := map[string]any{"op": "add", "path": pointer, "value": oracle.At(after, path)}
		switch {
		case e.Remove:
			op = map[string]any{"op": "remove", "path": pointer}
		case chance(m.r, 4):
			op["op"] = "test"
		case chance(m.r, 4):
			op = map[string]any{"op": pick(m.r, "copy", "move"), "from": pointer, "path": pick(m.r, pointer, "/metadata/annotations")}
		case oracle.At(object, path) != nil || chance(m.r, 5):
			op["op"] = "replace"
		}
		out, object = append(out, op), after
	}
	return out
}
