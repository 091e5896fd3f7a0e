package main

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// mutator makes values and edits from schemas.
type mutator struct {
	*catalog
	r    *rand.Rand
	wild int // the percentage of edits and values that are meant to be unusual
	slot int // selects this sequence's node port and cluster IP
}

// edit returns a random change to v, which has the schema s and is at the path, or to something below it.
func (m *mutator) edit(s *schema, v any, path []any) oracle.Edit {
	if step, ok := m.descend(s, v); ok && (len(path) < 2 || chance(m.r, 85)) {
		child, below := s.child(step), append(slices.Clone(path), step)
		if existing := oracle.At(v, []any{step}); existing != nil {
			return m.edit(child, existing, below)
		}
		value := m.value(child, 3)
		if _, deeper := m.descend(child, value); deeper && chance(m.r, 50) {
			value = oracle.Apply(value, m.edit(child, value, nil))
		} else if chance(m.r, m.wild) {
			value = m.unusual(child, value)
		}
		return oracle.Edit{Path: oracle.JoinPath(below), Value: value}
	}
	e := oracle.Edit{Path: oracle.JoinPath(path)}
	switch {
	case len(path) > 0 && chance(m.r, 8+m.wild/4):
		e.Remove = true
	case chance(m.r, m.wild):
		e.Value = m.unusual(s, v)
	default:
		e.Value = m.value(s, 3)
	}
	return e
}

// descend picks a field, key or index of v, which may be absent.
func (m *mutator) descend(s *schema, v any) (step any, ok bool) {
	if s == nil {
		return nil, false
	}
	switch v := v.(type) {
	case []any:
		if len(v) == 0 || chance(m.r, 20) {
			return len(v), s.Items != nil
		}
		return m.r.IntN(len(v)), s.Items != nil
	case map[string]any:
		if s.AdditionalProperties != nil {
			if len(v) > 0 && chance(m.r, 50) {
				return pick(m.r, slices.Sorted(maps.Keys(v))...), true
			}
			return m.key(s), true
		}
		if len(s.fields) == 0 {
			return nil, false
		}
		return weighted(m.r, s.fields, func(name string) int {
			if v[name] != nil && name != "metadata" {
				return 2 + 2*s.Properties[name].size
			}
			return 2 + min(s.Properties[name].size, 12)/3
		}), true
	}
	return nil, false
}

// value returns a value for the schema that is likely to be valid.
func (m *mutator) value(s *schema, depth int) any {
	if s == nil {
		return "a"
	}
	if v, ok := m.metadataValue(s.field); ok {
		return v
	}
	if samples := m.valid[s.field]; len(samples) > 0 && len(s.Enum) == 0 && chance(m.r, 65) {
		return pick(m.r, samples...)
	}
	switch {
	case len(s.fields) > 0:
		out := map[string]any{}
		for _, name := range s.fields {
			included := (slices.Contains(s.Required, name) && depth > -4) || (depth > 0 && m.r.IntN(len(s.fields)+1) < 2)
			if included {
				out[name] = m.value(s.Properties[name], depth-1)
			}
		}
		return out
	case s.Items != nil:
		out := []any{m.value(s.Items, depth)}
		if chance(m.r, 25) {
			out = append(out, m.value(s.Items, depth))
		}
		return out
	case s.AdditionalProperties != nil:
		return map[string]any{m.key(s): m.value(s.AdditionalProperties, depth)}
	}
	return m.scalar(s)
}

// unusual returns an empty, null, zero, extreme or invalid replacement for v.
func (m *mutator) unusual(s *schema, v any) any {
	switch {
	case s == nil || chance(m.r, 8):
		return nil
	case s.field == "ObjectMeta.generateName": // The comparison masks what follows "-gen-".
		return pick[any](m.r, "", "Bad_-gen-", "a.b-gen-", "a/b-gen-", "1-gen-", 1)
	case chance(m.r, 2):
		return pick[any](m.r, "a", 1, 1.5, true, []any{}, map[string]any{})
	case len(m.invalid[s.field]) > 0 && chance(m.r, 25):
		return pick(m.r, m.invalid[s.field]...)
	case s.Items != nil:
		list, _ := v.([]any)
		if len(list) == 0 || chance(m.r, 35) {
			return []any{}
		}
		if chance(m.r, 8) {
			return slices.Repeat(list[:1], pick(m.r, 5, 9, 17, 33))
		}
		return append(slices.Clone(list), pick(m.r, list[0], list[0], m.unusual(s.Items, list[0])))
	case s.AdditionalProperties != nil:
		if chance(m.r, 40) {
			return map[string]any{}
		}
		return map[string]any{unusualString(m.r): m.value(s.AdditionalProperties, 1)}
	case len(s.fields) > 0:
		if chance(m.r, 15) {
			return oracle.Apply(v, oracle.Edit{Path: pick(m.r, "unknown", strings.ToUpper(s.fields[0])), Value: 1})
		}
		return map[string]any{}
	}
	return m.unusualScalar(s)
}

// edits returns one to three edits of an object, mostly below the top-level field focus, and the edited object.
func (m *mutator) edits(s *schema, object any, focus string) ([]oracle.Edit, any) {
	var out []oracle.Edit
	for range pick(m.r, 1, 1, 1, 2, 2, 3) {
		var e oracle.Edit
		name := m.topField(s, focus)
		switch at := oracle.At(object, []any{name}); {
		case name == "apiVersion" || name == "kind":
			e = oracle.Edit{Path: name, Value: pick[any](m.r, "", nil, "v1", "ConfigMap", "apps/v2"), Remove: chance(m.r, 30)}
		case at == nil && len(s.Properties[name].fields) > 0 && chance(m.r, 60):
			e = m.edit(s.Properties[name], map[string]any{}, []any{name})
		case at == nil:
			e = oracle.Edit{Path: name, Value: m.value(s.Properties[name], 3)}
		default:
			e = m.edit(s.Properties[name], at, []any{name})
		}
		out, object = append(out, e), oracle.Apply(object, e)
	}
	return out, object
}

func (m *mutator) topField(s *schema, focus string) string {
	if s.Properties[focus] != nil && chance(m.r, 80) {
		return focus
	}
	return weighted(m.r, s.fields, func(name string) int {
		switch name {
		case "apiVersion", "kind":
			return 1
		case "metadata":
			return 50
		case "status":
			return 15
		case "spec", "template", "webhooks":
			return 250
		}
		return 30 + 3*s.Properties[name].size
	})
}
