package crd

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// required is a kind's Strategy.Required, from its schema.
func required(p *JSONSchemaProps) func(document map[string]any, subresource string) field.ErrorList {
	return func(document map[string]any, subresource string) (errs field.ErrorList) {
		if subresource == "status" { // this subresource writes only the status, and nothing else writes it
			part := p.Properties["status"]
			return absent(&part, field.NewPath("status"), document["status"])
		}
		own := *p
		own.Properties = make(map[string]JSONSchemaProps, len(p.Properties))
		for name, c := range p.Properties {
			if name != "status" {
				own.Properties[name] = c
			}
		}
		return absent(&own, nil, document)
	}
}

// needsItems reports whether a list or a map must not be empty.
func needsItems(p *JSONSchemaProps) bool {
	return (p.MinItems != nil && *p.MinItems > 0) || (p.MinProperties != nil && *p.MinProperties > 0)
}

// fillNulls replaces null with an empty value in the required lists and maps that need items. Go encodes a nil one as null, which
// validation skips.
func fillNulls(p *JSONSchemaProps, v any) {
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			c, known := p.Properties[name]
			switch a := p.AdditionalProperties; {
			case !known && a != nil && a.Schema != nil:
				fillNulls(a.Schema, value)
			case value != nil:
				fillNulls(&c, value)
			case !needsItems(&c) || !slices.Contains(p.Required, name):
			case c.Type == "array":
				v[name] = []any{}
			default:
				v[name] = map[string]any{}
			}
		}
	case []any:
		if p.Items != nil && p.Items.Schema != nil {
			for _, item := range v {
				fillNulls(p.Items.Schema, item)
			}
		}
	}
}

// absent reports the required fields that a value lacks. Null counts as absent where it is not a valid value.
func absent(p *JSONSchemaProps, at *field.Path, v any) (errs field.ErrorList) {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range p.Required {
			c := p.Properties[name]
			// A zero time is null in JSON. Validation rejects it, unless it was stored before.
			value, ok := v[name]
			missing := !ok || (value == nil && !c.Nullable && c.Format != "date-time")
			if missing {
				errs = append(errs, field.Required(at.Child(name), ""))
			}
		}
		for _, name := range sortedKeys(v) {
			if c, ok := p.Properties[name]; ok {
				errs = append(errs, absent(&c, at.Child(name), v[name])...)
			} else if a := p.AdditionalProperties; a != nil && a.Schema != nil {
				errs = append(errs, absent(a.Schema, at.Child(name), v[name])...)
			}
		}
	case []any:
		if p.Items != nil && p.Items.Schema != nil {
			for i := range v {
				errs = append(errs, absent(p.Items.Schema, at.Index(i), v[i])...)
			}
		}
	}
	return errs
}
