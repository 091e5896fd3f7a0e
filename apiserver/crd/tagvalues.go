package crd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// tagTypes returns the struct tags that Tagged reads, each with the schema types that it applies to; nil means any. Package structtags
// has the same names.
func tagTypes() map[string][]string {
	numbers, text, lists, objects := []string{"integer", "number"}, []string{"string"}, []string{"array"}, []string{"object"}
	return map[string][]string{
		"minimum": numbers, "maximum": numbers, "minLength": text, "maxLength": text, "pattern": text,
		"minItems": lists, "maxItems": lists, "listType": lists, "listMapKeys": lists,
		"minProperties": objects, "maxProperties": objects, "mapType": objects,
		"format": {"string", "integer", "number"}, "enum": {"string", "integer", "number", "boolean"},
		"selectable": {"string", "integer", "boolean"}, "scale": {"integer", "string"},
		"rule": nil, "message": nil, "default": nil, "description": nil, "printColumn": nil,
	}
}

// applyTags puts a field's tags into its schema.
func applyTags(p *JSONSchemaProps, f *structField, tags map[string]string) error {
	var errs []error
	types := tagTypes()
	for _, name := range sortedKeys(tags) {
		var err error
		fits := types[name] == nil || slices.Contains(types[name], p.Type) ||
			(p.XIntOrString && name != "selectable" && name != "scale" && (types[name][0] == "string" || types[name][0] == "integer"))
		if fits {
			err = applyTag(p, name, tags[name])
		} else {
			err = fmt.Errorf("it applies to the JSON types %s, not to %v", strings.Join(types[name], ", "), f.Type)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("tag %s: %w", name, err))
		}
	}
	if rule, ok := tags["rule"]; ok {
		p.XValidations = append(p.XValidations, ValidationRule{Rule: rule, Message: tags["message"]})
	} else if _, ok := tags["message"]; ok {
		errs = append(errs, errors.New("tag message: it needs a rule"))
	}
	errs = append(errs, inOrder("minimum", p.Minimum, "maximum", p.Maximum), inOrder("minLength", p.MinLength, "maxLength", p.MaxLength),
		inOrder("minItems", p.MinItems, "maxItems", p.MaxItems), inOrder("minProperties", p.MinProperties, "maxProperties", p.MaxProperties))
	return errors.Join(append(errs, applyListType(p, f))...)
}

func inOrder[N cmp.Ordered](lowName string, low *N, highName string, high *N) error {
	if low != nil && high != nil && *low > *high {
		return fmt.Errorf("%s %v is greater than %s %v", lowName, *low, highName, *high)
	}
	return nil
}

func applyTag(p *JSONSchemaProps, name, text string) (err error) {
	counts := map[string]**int64{
		"minLength": &p.MinLength, "maxLength": &p.MaxLength, "minItems": &p.MinItems, "maxItems": &p.MaxItems,
		"minProperties": &p.MinProperties, "maxProperties": &p.MaxProperties,
	}
	if into, ok := counts[name]; ok {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return fmt.Errorf("%q is not a non-negative integer", text)
		}
		*into = &n
	}
	switch name {
	case "minimum", "maximum":
		n, err := strconv.ParseFloat(text, 64)
		switch {
		case err != nil || math.IsNaN(n) || math.IsInf(n, 0):
			return fmt.Errorf("%q is no number", text)
		case p.Type == "integer" && n != math.Trunc(n):
			return fmt.Errorf("%q is not an integer", text)
		case name == "minimum" && (p.Minimum == nil || n > *p.Minimum): // the Go type's own range may be narrower
			p.Minimum = &n
		case name == "maximum" && (p.Maximum == nil || n < *p.Maximum):
			p.Maximum = &n
		}
	case "pattern":
		p.Pattern = text
	case "description":
		p.Description = text
	case "format":
		if p.Format = text; !knownFormat(p) {
			return fmt.Errorf("%q is not an OpenAPI format of the type %s", text, p.Type)
		}
	case "enum":
		for value := range strings.SplitSeq(text, ",") {
			if value != strings.TrimSpace(value) {
				return fmt.Errorf("%q begins or ends with a space: separate the values by commas alone", value)
			}
			parsed, err := tagValue(p, value)
			if err != nil {
				return err
			}
			p.Enum = append(p.Enum, parsed)
		}
	case "default":
		p.Default = new(JSON)
		if *p.Default, err = tagValue(p, text); err != nil {
			p.Default = nil
		}
	case "listType":
		p.XListType = &text
	case "listMapKeys":
		p.XListMapKeys = strings.Split(text, ",")
	case "mapType":
		p.XMapType = &text
	}
	return err
}

// tagValue reads a value in a tag: a string as it is, anything else as JSON.
func tagValue(p *JSONSchemaProps, text string) (JSON, error) {
	if _, err := strconv.ParseInt(text, 10, 64); p.Type == "string" || (p.XIntOrString && err != nil) {
		raw, err := json.Marshal(text)
		return JSON{Raw: raw}, err
	}
	out := JSON{Raw: []byte(text)}
	v, err := out.value()
	var fits []string
	switch v.(type) {
	case int64:
		fits = []string{"integer", "number"}
	case float64:
		fits = []string{"number"}
	case bool:
		fits = []string{"boolean"}
	case []any:
		fits = []string{"array"}
	case map[string]any:
		fits = []string{"object"}
	}
	valid := err == nil && v != nil && (p.Type == "" || slices.Contains(fits, p.Type))
	if !valid {
		return out, fmt.Errorf("%q is not a JSON %s", text, cmp.Or(p.Type, "value"))
	}
	return out, nil
}

// applyListType determines how a list is merged: by its tags, by the patch tags of Kubernetes, or by type for conditions.
func applyListType(p *JSONSchemaProps, f *structField) error {
	if p.Type != "array" {
		return nil
	}
	items := p.Items.Schema
	if p.XListType == nil && p.XListMapKeys == nil {
		key, merges := f.Tag.Get("patchMergeKey"), strings.Contains(f.Tag.Get("patchStrategy"), "merge")
		switch {
		case isConditions(f.Type):
			p.XListMapKeys = []string{"type"}
		case !merges:
		case key == "" && items.Type == "string":
			p.XListType = new(listSet)
		case key == "":
		case !f.upstream():
			p.XListMapKeys = []string{key}
		// Ports and topology spread constraints have a second key that their tags do not name. They stay atomic.
		case slices.Contains(items.Required, key) && !slices.Contains([]string{"containerPort", "port", "topologyKey"}, key):
			p.XListMapKeys = []string{key}
		}
	}
	if p.XListType == nil && p.XListMapKeys != nil {
		p.XListType = new(listMap)
	}
	if p.XListType != nil && *p.XListType != mapAtomic {
		items.Nullable = false
	}
	for _, key := range p.XListMapKeys {
		c, ok := items.Properties[key]
		if !ok {
			return fmt.Errorf("tag listMapKeys: the items have no field %q, only %v", key, sortedKeys(items.Properties))
		}
		if c.Default == nil && !slices.Contains(items.Required, key) {
			items.Required = append(items.Required, key)
		}
		c.Nullable = false
		items.Properties[key] = c
	}
	return nil
}

// addVersionTags reads the tags that are about the version and not the schema.
func (b *schemaBuilder) addVersionTags(p *JSONSchemaProps, f *structField, tags map[string]string) error {
	for _, name := range []string{"printColumn", "selectable", "scale"} {
		text, ok := tags[name]
		var err error
		switch {
		case !ok:
		case f.path == "":
			err = errors.New("it cannot be used inside a list or a map")
		case name == "printColumn":
			err = b.addColumn(p, f, text)
		case name == "scale":
			err = b.addScale(p, f.path, text)
		case text == "true":
			b.version.SelectableFields = append(b.version.SelectableFields, SelectableField{JSONPath: f.path})
		case text != "false":
			err = fmt.Errorf("got %q, want true or false", text)
		}
		if err != nil {
			return fmt.Errorf("tag %s: %w", name, err)
		}
	}
	return nil
}

func (b *schemaBuilder) addColumn(p *JSONSchemaProps, f *structField, text string) error {
	name, option, _ := strings.Cut(text, ",")
	if name == "" || (option != "" && option != "wide") {
		return fmt.Errorf(`got %q, want a heading such as "Size" or "Size,wide"`, text)
	}
	c := PrinterColumn{Name: name, Type: "string", Description: p.Description, JSONPath: f.path}
	switch {
	case isConditions(f.Type):
		c.JSONPath += fmt.Sprintf("[?(@.type==%q)].status", name)
	case p.Format == "date-time":
		c.Type = "date"
	case p.Type == "integer", p.Type == "number", p.Type == "boolean":
		c.Type = p.Type
	}
	if option == "wide" {
		c.Priority = 1
	}
	b.version.AdditionalPrinterColumns = append(b.version.AdditionalPrinterColumns, c)
	return nil
}

func (b *schemaBuilder) addScale(p *JSONSchemaProps, path, text string) error {
	s, inStatus := &b.scale, strings.HasPrefix(path, ".status.")
	switch replicas := text == "replicas" && p.Type == "integer"; {
	case replicas && strings.HasPrefix(path, ".spec.") && s.SpecReplicasPath == "":
		s.SpecReplicasPath = path
	case replicas && inStatus && s.StatusReplicasPath == "":
		s.StatusReplicasPath = path
	case text == "selector" && p.Type == "string" && s.LabelSelectorPath == nil:
		s.LabelSelectorPath = &path
	default:
		return fmt.Errorf(`got %q, want "replicas" on one integer in the spec and one in the status, or "selector" on one string`, text)
	}
	return nil
}
