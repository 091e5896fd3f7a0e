package main

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
)

// valueMaker generates values for the schemas of schemaMaker.
type valueMaker struct {
	r   *rand.Rand
	odd int // the probability in percent that a value is unusual, and perhaps invalid
}

func (m valueMaker) value(s jsonObject) any {
	if chance(m.r, m.odd) {
		return m.unusual(s)
	}
	format, _ := s["format"].(string)
	switch {
	case s[xEither] == true:
		return pick[any](m.r, 2, 4, "ab")
	case s["type"] == "string" && format != "":
		return pick(m.r, formatSamples[format]...)
	case s["type"] == "string":
		return pick(m.r, "ab", "abc")
	case s["type"] == "integer" || s["type"] == "number":
		return pick(m.r, 2, 4)
	case s["type"] == "boolean":
		return chance(m.r, 50)
	case s["type"] == "array":
		return m.list(s)
	case s["type"] == "object":
		return m.object(s)
	}
	return m.untyped()
}

func (m valueMaker) untyped() any {
	return cloneJSON(pick[any](m.r, "ab", 2, 1.5, true, []any{1, "a"}, jsonObject{"p": 1}, jsonObject{"p": 2, "q": jsonObject{"r": []any{}}}, jsonObject{}))
}

func (m valueMaker) unusual(s jsonObject) any {
	switch n := m.r.IntN(100); {
	case n < 20:
		return nil
	case n < 30:
		return m.untyped()
	case s["type"] == "string":
		return pick(m.r, "", "a", "AB", "abcd", "é<é", "5", "1.5")
	case s["type"] == "integer" || s["type"] == "number" || s[xEither] == true:
		return pick[any](m.r, 0, 1, -2, 3, 5, 2.5, json.Number("2.0"), 1<<31, 1<<62, 1e40, "")
	case s["type"] == "array":
		return pick(m.r, []any{}, append(m.list(s), m.list(s)...), append(m.list(s), nil))
	case s["type"] == "object":
		out := pick(m.r, jsonObject{}, m.object(s), m.object(s))
		out[pick(m.r, "unknown", "A", "kind", "metadata")] = m.untyped()
		return pick(m.r, out, out, jsonObject{})
	}
	return m.untyped()
}

func (m valueMaker) list(s jsonObject) []any {
	items, _ := s["items"].(jsonObject)
	var out []any
	for _, i := range m.r.Perm(3)[:1+m.r.IntN(2)] {
		item := m.value(items)
		if object, ok := item.(jsonObject); ok && s[xListType] == "map" && !chance(m.r, m.odd) {
			object["name"] = []string{"ab", "abc", "ac"}[i]
		}
		if !slices.ContainsFunc(out, func(other any) bool { return reflect.DeepEqual(item, other) }) {
			out = append(out, item)
		}
	}
	return out
}

func (m valueMaker) object(s jsonObject) jsonObject {
	out := jsonObject{}
	required, _ := s["required"].([]any)
	for _, name := range sortedNames(subschemas(s)) {
		if (slices.Contains(required, any(name)) && !chance(m.r, m.odd)) || chance(m.r, 80) {
			out[name] = m.value(subschemas(s)[name].(jsonObject))
		}
	}
	if values, ok := s["additionalProperties"].(jsonObject); ok {
		for range 1 + m.r.IntN(2) {
			out[pick(m.r, "k1", "k2", "a.b")] = m.value(values)
		}
	} else if allowsUnknownFields(s) && m.odd > 0 && chance(m.r, 50) {
		out[pick(m.r, "k1", "k2")] = m.untyped()
	}
	if s[xEmbedded] == true {
		maps.Copy(out, m.embeddedMeta())
	}
	return out
}

func allowsUnknownFields(s jsonObject) bool {
	return s[xPreserve] == true || s["additionalProperties"] == true
}

func (m valueMaker) embeddedMeta() jsonObject {
	out := jsonObject{"apiVersion": "v1", "kind": "Pod", "metadata": pick(m.r, jsonObject{"name": "a"}, jsonObject{"labels": jsonObject{"a": "b"}}, jsonObject{})}
	if !chance(m.r, 4*m.odd) {
		return out
	}
	switch name := pick(m.r, "apiVersion", "kind", "metadata", "metadata"); {
	case chance(m.r, 25):
		delete(out, name)
	case name != "metadata":
		out[name] = pick[any](m.r, "", "a/b/c", 1, nil)
	default:
		out[name] = pick[any](m.r, nil, "a", jsonObject{"name": "a/b"}, jsonObject{"unknown": 1}, jsonObject{"labels": jsonObject{}}, jsonObject{"namespace": "A"},
			jsonObject{"labels": jsonObject{"a b": "c"}}, jsonObject{"name": 1}, jsonObject{"creationTimestamp": nil}, jsonObject{"generation": -1},
			jsonObject{"finalizers": []any{"a b"}}, jsonObject{"ownerReferences": []any{jsonObject{}}}, jsonObject{"generateName": "%"})
	}
	return out
}

// vary returns a copy of v with one part replaced, removed or reordered.
func (m valueMaker) vary(s jsonObject, v any) any {
	switch v := v.(type) {
	case jsonObject:
		if len(v) == 0 || chance(m.r, 10) {
			break
		}
		out, name := maps.Clone(v), pick(m.r, sortedNames(v)...)
		inner, ok := subschemas(s)[name].(jsonObject)
		if !ok {
			inner, _ = s["additionalProperties"].(jsonObject)
		}
		if out[name] = m.vary(inner, v[name]); chance(m.r, 15) {
			delete(out, name)
		}
		return out
	case []any:
		if len(v) == 0 || chance(m.r, 30) {
			break
		}
		out, i := slices.Clone(v), m.r.IntN(len(v))
		if items, _ := s["items"].(jsonObject); chance(m.r, 70) {
			out[i] = m.vary(items, v[i])
		} else {
			slices.Reverse(out)
		}
		return out
	}
	return m.value(s)
}
