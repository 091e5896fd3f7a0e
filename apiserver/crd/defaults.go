package crd

import (
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// applyDefaults fills in missing fields, and replaces null where the schema has a default and is not nullable.
func applyDefaults(v any, n *node) {
	if n == nil || !n.hasDefaults {
		return
	}
	replaces := func(c *node, v any) bool { return v == nil && c != nil && c.hasDef && !c.nullable }
	switch v := v.(type) {
	case map[string]any:
		for _, name := range n.defaulted {
			c := n.properties[name]
			each, ok := v[name]
			if (!ok && c.hasDef) || replaces(c, each) {
				each = copyValue(c.def)
				v[name] = each
			}
			applyDefaults(each, c)
		}
		if n.additional == nil {
			return
		}
		for name := range v {
			if replaces(n.additional, v[name]) {
				v[name] = copyValue(n.additional.def)
			}
			applyDefaults(v[name], n.additional)
		}
	case []any:
		for i := range v {
			if replaces(n.items, v[i]) {
				v[i] = copyValue(n.items.def)
			}
			applyDefaults(v[i], n.items)
		}
	}
}

// defaultsCost returns what applyDefaults would add to the cost of a value. It stops counting just above footprint.MaxCost, because
// defaults within the items of defaults grow exponentially.
func defaultsCost(v any, n *node) (cost int64) {
	const lookup = 8 // accounts for the time that it takes to find that a field is absent
	if n == nil || !n.hasDefaults {
		return 0
	}

	// within adds the cost for a field or an item, and reports whether the sum is still within the limit. It need not descend into a
	// default: defCost includes the defaults inside it.
	within := func(v any, c *node) bool {
		defaulted := v == nil && c != nil && c.hasDef && !c.nullable
		if defaulted {
			cost += c.defCost
		} else {
			cost += defaultsCost(v, c)
		}
		return cost <= footprint.MaxCost
	}

	// These cases must mirror those of applyDefaults, or an object could grow beyond the limit unnoticed.
	switch v := v.(type) {
	case map[string]any:
		for _, name := range n.defaulted {
			c := n.properties[name]
			each, ok := v[name]
			if cost += lookup; !ok && c.hasDef {
				cost += footprint.Field(name) + c.defCost
			} else if !within(each, c) {
				break
			}
		}
		if n.additional == nil {
			break
		}
		for _, each := range v {
			if !within(each, n.additional) {
				break
			}
		}
	case []any:
		for _, each := range v {
			if !within(each, n.items) {
				break
			}
		}
	}

	// The cap keeps the sums of nested defaults from overflowing.
	return min(cost, footprint.MaxCost+1)
}

// pruneDefaults prunes the defaults of a schema that is not yet in use. Validation does not reach those in additionalProperties.
func pruneDefaults(n *node, whole, preserve bool) {
	if n == nil || !n.hasDefaults {
		return
	}
	p := pruner{keepNulls: true}
	p.value(n.def, n, newTrail(), whole, preserve)
	coerceEmbedded(n, n.def)
	pruneDefaults(n.items, false, preserve || n.preserve)
	pruneDefaults(n.additional, false, false)
	for name, c := range n.properties {
		if !isMeta(name) || (!whole && !n.embedded) {
			pruneDefaults(c, false, false)
		}
	}
}

// coerceDefaults reduces the metadata of embedded resources in the defaults of a schema to what ObjectMeta keeps, as kube-apiserver stores
// them. It leaves malformed ones to validation.
func coerceDefaults(p *JSONSchemaProps) {
	if p.Default != nil {
		if n, err := compile(p); err == nil && n.hasEmbedded && malformed(n, nil, n.def, false) == nil {
			coerced := copyValue(n.def)
			coerceEmbedded(n, coerced)
			if raw, err := json.Marshal(coerced); err == nil && !jsonvalue.Equal(coerced, n.def) {
				p.Default.Raw = raw
			}
		}
	}
	if p.Items != nil && p.Items.Schema != nil {
		coerceDefaults(p.Items.Schema)
	}
	for _, child := range p.Properties {
		coerceDefaults(&child)
	}
}

// defaultCheck validates the defaults in a schema against the schema itself.
type defaultCheck struct {
	env  func() (*expr.Env, error)
	errs field.ErrorList
}

// enclose wraps a value inside apiVersion, kind or metadata in the resource that it belongs to.
type enclose func(v any) map[string]any

func checkDefaults(env func() (*expr.Env, error), root *node, at *field.Path) field.ErrorList {
	c := defaultCheck{env: env}
	c.level(root, at, true, nil)
	return c.errs
}

// level checks one schema and those in it. Meta is nil unless it is inside apiVersion, kind or metadata.
func (c *defaultCheck) level(n *node, at *field.Path, root bool, meta enclose) {
	if n == nil {
		return
	}
	whole := root || n.embedded
	if whole {
		meta = nil
	}
	if n.hasDef {
		c.errs = append(c.errs, c.value(n, at.Child("default"), whole, meta)...)
	}
	var inItem enclose
	if meta != nil {
		inItem = func(v any) map[string]any { return meta([]any{v}) }
	}
	c.level(n.items, at.Child("items"), false, inItem)
	for _, name := range n.names {
		var inField enclose
		switch {
		case meta != nil:
			inField = func(v any) map[string]any { return meta(map[string]any{name: v}) }
		case whole && isMeta(name):
			inField = func(v any) map[string]any {
				object := map[string]any{"apiVersion": "validation/v1", "kind": "Validation"}
				object[name] = v
				return object
			}
		}
		c.level(n.properties[name], at.Child("properties").Key(name), false, inField)
	}
}

// value checks one default. Each step runs only if the one before it passes.
func (c *defaultCheck) value(n *node, at *field.Path, whole bool, meta enclose) (errs field.ErrorList) {
	def := copyValue(n.def)
	var invalid field.ErrorList
	if meta != nil {
		var problem error
		if e := malformedResource(nil, meta(def), nil); e != nil {
			problem = e
		} else if all := validateResource(nil, meta(def)); len(all) > 0 {
			problem = all.ToAggregate()
		}
		if problem != nil {
			invalid = field.ErrorList{field.Invalid(at, def, fmt.Sprintf("must result in valid metadata: %v", problem))}
		}
	} else {
		pruned, p := copyValue(def), pruner{keepNulls: true}
		if p.value(pruned, n, newTrail(), whole, false); !jsonvalue.Equal(pruned, def) {
			errs = append(errs, field.Invalid(at, n.def, "must not have unknown fields"))
		}
		resource := *n
		resource.embedded, resource.hasEmbedded = whole, whole || n.hasEmbedded
		if e := malformed(&resource, at, def, false); e != nil {
			return append(errs, e)
		}
		coerceEmbedded(&resource, def)
		invalid = validateEmbedded(&resource, at, def, nil)
	}
	if len(invalid) == 0 {
		w := walker{base: at, inDefault: true}
		w.value(n, newTrail(), def, nil, false)
		invalid = w.errs
	}
	if len(invalid) > 0 || !n.hasRules() {
		return append(errs, invalid...)
	}
	env, err := c.env()
	if err != nil {
		return append(errs, field.InternalError(at, err))
	}
	rules := compileRules(env, n, whole)
	w := ruleWalk{base: at, exact: true} // The fast path assumes a valid schema.
	if invalid = rules.run(w, def, def).errs; len(invalid) == 0 {
		invalid = rules.run(w, def, nil).errs
	}
	return append(errs, invalid...)
}
