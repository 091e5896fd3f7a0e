package crd

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

const (
	maxSelectableFields   = 8
	maxDeprecationWarning = 256
)

// validateVersion checks some other parts of a version, or of all versions as a whole.
func validateVersion(v *DefinitionVersion, parts parts, at *field.Path) (errs field.ErrorList) {
	if parts.subresources {
		errs = append(errs, validateSubresources(v.Subresources, at.Child("subresources"))...)
	}
	if parts.columns {
		for i := range v.AdditionalPrinterColumns {
			errs = append(errs, validateColumn(&v.AdditionalPrinterColumns[i], at.Child("additionalPrinterColumns").Index(i))...)
		}
	}
	return errs
}

func deprecationProblems(v *DefinitionVersion) (out []string) {
	if v.DeprecationWarning == nil {
		return nil
	}
	text := *v.DeprecationWarning
	if !v.Deprecated {
		return []string{"can only be set for deprecated versions"}
	}
	if len(text) > maxDeprecationWarning {
		out = append(out, "must be <= 256 characters long")
	}
	if text == "" {
		out = append(out, "must not be an empty string")
	}
	for i, r := range text {
		if !unicode.IsPrint(r) {
			out = append(out, fmt.Sprintf("must only contain printable UTF-8 characters; non-printable character found at index %d", i))
			break
		}
	}
	if !utf8.ValidString(text) {
		out = append(out, "must only contain printable UTF-8 characters")
	}
	return out
}

func validateSubresources(s *Subresources, at *field.Path) (errs field.ErrorList) {
	if s == nil || s.Scale == nil {
		return nil
	}
	path := func(name, value string, prefixes ...string) {
		at := at.Child("scale." + name)
		if problems := simplePath(value, at); len(problems) > 0 {
			errs = append(errs, problems...)
		} else if !slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(value, p) }) {
			text := "should be a json path under " + strings.TrimSuffix(prefixes[0], ".")
			if len(prefixes) > 1 {
				text = "should be a json path under either .spec or .status"
			}
			errs = append(errs, field.Invalid(at, value, text))
		}
	}
	if s.Scale.SpecReplicasPath == "" {
		errs = append(errs, field.Required(at.Child("scale.specReplicasPath"), ""))
	} else {
		path("specReplicasPath", s.Scale.SpecReplicasPath, ".spec.")
	}
	if s.Scale.StatusReplicasPath == "" {
		errs = append(errs, field.Required(at.Child("scale.statusReplicasPath"), ""))
	} else {
		path("statusReplicasPath", s.Scale.StatusReplicasPath, ".status.")
	}
	if p := s.Scale.LabelSelectorPath; p != nil && *p != "" {
		path("labelSelectorPath", *p, ".spec.", ".status.")
	}
	return errs
}

func simplePath(s string, at *field.Path) field.ErrorList {
	switch {
	case s == "":
		return field.ErrorList{field.Invalid(at, s, "must not be empty")}
	case s[0] != '.':
		return field.ErrorList{field.Invalid(at, s, "must be a simple json path starting with .")}
	}
	return nil
}

func validateColumn(c *PrinterColumn, at *field.Path) (errs field.ErrorList) {
	types := []string{"boolean", "date", "integer", "number", "string"}
	formats := []string{"byte", "date", "date-time", "double", "float", "int32", "int64", "password"}
	if c.Name == "" {
		errs = append(errs, field.Required(at.Child("name"), ""))
	}
	if c.Type == "" {
		errs = append(errs, field.Required(at.Child("type"), "must be one of "+strings.Join(types, ",")))
	} else if !slices.Contains(types, c.Type) {
		errs = append(errs, field.Invalid(at.Child("type"), c.Type, "must be one of "+strings.Join(types, ",")))
	}
	if c.Format != "" && !slices.Contains(formats, c.Format) {
		errs = append(errs, field.Invalid(at.Child("format"), c.Format, "must be one of "+strings.Join(formats, ",")))
	}
	if c.JSONPath == "" {
		return append(errs, field.Required(at.Child("JSONPath"), ""))
	}
	return append(errs, simplePath(c.JSONPath, at.Child("JSONPath"))...)
}

// validateSelectable checks the selectable fields of one version, or of all that have the same. Split is Spec.splitsSelectable, and
// needs completes the error for fields without a schema.
func validateSelectable(v *DefinitionVersion, old *CustomResourceDefinition, split bool, needs string, parent *field.Path) (errs field.ErrorList) {
	if len(v.SelectableFields) == 0 {
		return nil
	}
	at := parent.Child("selectableFields")
	if split || v.Schema == nil || v.Schema.OpenAPIV3Schema == nil {
		return field.ErrorList{field.Invalid(at, "", "may only be set when "+needs)}
	}
	if err := unsupported(v.Schema.OpenAPIV3Schema); err != nil && !keepsSchema(v, old) {
		errs = append(errs, field.Invalid(parent.Child("schema.openAPIV3Schema"), "", err.Error()))
	}
	seen := map[string]bool{}
	for i, f := range v.SelectableFields {
		at := at.Index(i).Child("jsonPath")
		if f.JSONPath == "" {
			errs = append(errs, field.Required(at, ""))
			continue
		}
		path, target, err := schemaPath(v.Schema.OpenAPIV3Schema, f.JSONPath, false)
		if err != nil {
			errs = append(errs, field.Invalid(at, f.JSONPath, fmt.Sprintf("is an invalid path: %v", err)))
			continue
		}
		if path.Root().String() == "metadata" {
			errs = append(errs, field.Invalid(at, f.JSONPath, "must not point to fields in metadata"))
		}
		if !slices.Contains([]string{"string", "boolean", "integer"}, target.Type) {
			errs = append(errs, field.Invalid(at, f.JSONPath, "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed."))
		}
		if seen[f.JSONPath] {
			errs = append(errs, field.Duplicate(at, f.JSONPath))
		}
		seen[f.JSONPath] = true
	}
	if len(seen) > maxSelectableFields {
		errs = append(errs, field.TooMany(at, len(seen), maxSelectableFields))
	}
	return errs
}
