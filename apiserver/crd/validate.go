package crd

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
)

var specPath = field.NewPath("spec")

// validateDefinition reports what is wrong with a definition; old is nil on create. The rules and texts are those of
// apiextensions-apiserver, pkg/apis/apiextensions/validation.
func validateDefinition(env func() (*expr.Env, error), d, old *CustomResourceDefinition) field.ErrorList {
	if e := checkPatternCost(defaultMatches(d), defaultMatches(old)); e != nil {
		return field.ErrorList{e}
	}

	var errs field.ErrorList
	for _, each := range []struct{ name, value string }{{"generateName", d.GenerateName}, {"name", d.Name}} {
		if old == nil && each.value != "" && each.value != d.Spec.Names.Plural+"."+d.Spec.Group {
			errs = append(errs, field.Invalid(field.NewPath("metadata", each.name), each.value, `must be spec.names.plural+"."+spec.group`))
		}
	}
	errs = append(errs, validateSpec(env, d, old)...)
	if old != nil {
		if isTrue(old, Established) {
			errs = append(errs, apivalidation.ValidateImmutableField(d.Spec.Scope, old.Spec.Scope, specPath.Child("scope"))...)
			errs = append(errs, apivalidation.ValidateImmutableField(d.Spec.Names.Kind, old.Spec.Names.Kind, specPath.Child("names", "kind"))...)
		}
		errs = append(errs, apivalidation.ValidateImmutableField(d.Spec.Group, old.Spec.Group, specPath.Child("group"))...)
		errs = append(errs, apivalidation.ValidateImmutableField(d.Spec.Names.Plural, old.Spec.Names.Plural, specPath.Child("names", "plural"))...)
	}
	errs = append(errs, validateStatus(d)...)
	errs = append(errs, validateApproval(d, old)...)
	if d.Spec.PreserveUnknownFields && (old == nil || !old.Spec.PreserveUnknownFields) {
		errs = append(errs, field.Invalid(specPath.Child("preserveUnknownFields"), true,
			"cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"))
	}
	return errs
}

// validateStatus checks the status against the spec.
func validateStatus(d *CustomResourceDefinition) field.ErrorList {
	at := field.NewPath("status")
	errs := validateNames(&d.Status.AcceptedNames, at.Child("acceptedNames"))
	at = at.Child("storedVersions")
	stored := d.Status.StoredVersions
	if len(stored) == 0 {
		return append(errs, field.Invalid(at, stored, "must have at least one stored version"))
	}
	for i, v := range d.Spec.Versions {
		duplicate := slices.ContainsFunc(d.Spec.Versions[:i], func(o DefinitionVersion) bool { return o.Name == v.Name })
		if v.Storage && (duplicate || !slices.Contains(stored, v.Name)) {
			errs = append(errs, field.Invalid(at, stored, "must have the storage version "+v.Name))
		}
	}
	for i, name := range stored {
		if d.Spec.version(name) == nil && !slices.Contains(stored[i+1:], name) {
			errs = append(errs, field.Invalid(at.Index(i), name, fmt.Sprintf("missing from spec.versions; %[1]s was previously a storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in %[1]s and removes %[1]s from status.storedVersions", name)))
		}
	}
	return errs
}

func validateSpec(env func() (*expr.Env, error), d, old *CustomResourceDefinition) (errs field.ErrorList) {
	s := &d.Spec
	switch msgs := validation.IsDNS1123Subdomain(s.Group); {
	case s.Group == "":
		errs = append(errs, field.Required(specPath.Child("group"), ""))
	case len(msgs) > 0:
		errs = append(errs, field.Invalid(specPath.Child("group"), s.Group, strings.Join(msgs, ",")))
	case !strings.Contains(s.Group, "."):
		errs = append(errs, field.Invalid(specPath.Child("group"), s.Group, "should be a domain with at least one dot"))
	}
	errs = append(errs, oneOf(specPath.Child("scope"), s.Scope, ClusterScoped, NamespaceScoped)...)
	for i, v := range s.Versions {
		if v.Schema == nil || v.Schema.OpenAPIV3Schema == nil {
			errs = append(errs, field.Required(specPath.Child("versions").Index(i).Child("schema").Child("openAPIV3Schema"), ""))
		}
	}
	if s.PreserveUnknownFields && s.anywhere(func(p *JSONSchemaProps) bool { return p.Default != nil }) {
		errs = append(errs, field.Invalid(specPath.Child("preserveUnknownFields"), true, "must be false in order to use defaults in the schema"))
	}
	storage := 0
	seen := map[string]bool{}
	unique := true
	same := s.same()
	split := s.splitsSelectable() && (old == nil || !old.Spec.splitsSelectable()) // which earlier releases accepted
	for i := range s.Versions {
		v := &s.Versions[i]
		if v.Storage {
			storage++
		}
		unique = unique && !seen[v.Name]
		seen[v.Name] = true
		at := specPath.Child("versions").Index(i)
		if msgs := validation.IsDNS1035Label(v.Name); len(msgs) > 0 {
			errs = append(errs, field.Invalid(at.Child("name"), v.Name, strings.Join(msgs, ",")))
		}
		for _, msg := range deprecationProblems(v) {
			errs = append(errs, field.Invalid(at.Child("deprecationWarning"), *v.DeprecationWarning, msg))
		}
		if !same.schema {
			errs = append(errs, validateVersionSchema(env, v, old, hasStatus(*s.version(v.Name)), at.Child("schema"))...)
		}
		errs = append(errs, validateVersion(v, same.not(), at)...)
		if !same.selectable {
			errs = append(errs, validateSelectable(v, old, split, "`version.schema.openAPIV3Schema` is not included", at)...)
		}
	}
	if !unique {
		errs = append(errs, field.Invalid(specPath.Child("versions"), s.versionNames(), "must contain unique version names"))
	}
	if storage != 1 {
		errs = append(errs, field.Invalid(specPath.Child("versions"), s.versionNames(), "must have exactly one version marked as storage version"))
	}
	if len(s.Versions) > 0 && s.Versions[0].Name != "" { // the first is also the one that a definition of before versions has
		if msgs := validation.IsDNS1035Label(s.Versions[0].Name); len(msgs) > 0 {
			errs = append(errs, field.Invalid(specPath.Child("version"), s.Versions[0].Name, strings.Join(msgs, ",")))
		}
	}
	names := specPath.Child("names")
	for _, each := range []struct{ name, value string }{
		{"plural", s.Names.Plural}, {"singular", s.Names.Singular}, {"kind", s.Names.Kind}, {"listKind", s.Names.ListKind},
	} {
		if each.value == "" {
			errs = append(errs, field.Required(names.Child(each.name), ""))
		}
	}
	errs = append(errs, validateNames(&s.Names, names)...)
	if len(s.Versions) > 0 {
		first := &s.Versions[0]
		if same.schema {
			errs = append(errs, validateVersionSchema(env, first, old, slices.ContainsFunc(s.Versions, hasStatus), specPath.Child("validation"))...)
		}
		errs = append(errs, validateVersion(first, same, specPath)...)
		if same.selectable {
			errs = append(errs, validateSelectable(first, old, split, "validations.schema is included", specPath)...)
		}
	}
	return append(errs, validateConversion(d, old)...)
}

// parts are those of a version that a definition may say once for all.
type parts struct{ schema, subresources, columns, selectable bool }

func (p parts) not() parts { return parts{!p.schema, !p.subresources, !p.columns, !p.selectable} }

// same says which parts all versions have alike. What is wrong with them is said once, in the places that they had before versions.
func (s *Spec) same() parts {
	out := parts{true, true, true, true}
	for i := range s.Versions {
		a, b := &s.Versions[0], &s.Versions[i]
		out.schema = out.schema && equality.Semantic.DeepEqual(a.Schema, b.Schema)
		out.subresources = out.subresources && equality.Semantic.DeepEqual(a.Subresources, b.Subresources)
		out.columns = out.columns && equality.Semantic.DeepEqual(a.AdditionalPrinterColumns, b.AdditionalPrinterColumns)
		out.selectable = out.selectable && equality.Semantic.DeepEqual(a.SelectableFields, b.SelectableFields)
	}
	return out
}

// splitsSelectable reports whether all versions share either the schema or the selectable fields, but not both. kube-apiserver
// moves what they share out of the versions, and then cannot find the schema of the fields.
func (s *Spec) splitsSelectable() bool {
	if !slices.ContainsFunc(s.Versions, func(v DefinitionVersion) bool { return len(v.SelectableFields) > 0 }) {
		return false
	}
	same := s.same()
	return same.schema != same.selectable
}

func (s *Spec) versionNames() []string {
	if s.Versions == nil {
		return nil
	}
	out := make([]string, 0, len(s.Versions))
	for _, v := range s.Versions {
		out = append(out, v.Name)
	}
	return out
}

func oneOf(at *field.Path, value string, accepted ...string) field.ErrorList {
	if value == "" {
		return field.ErrorList{field.Required(at, "")}
	}
	if !slices.Contains(accepted, value) {
		return field.ErrorList{field.NotSupported(at, value, accepted)}
	}
	return nil
}

func hasStatus(v DefinitionVersion) bool {
	return v.Subresources != nil && v.Subresources.Status != nil
}

// validateVersionSchema checks a version's schema. What was accepted once stays acceptable.
func validateVersionSchema(env func() (*expr.Env, error), v *DefinitionVersion, old *CustomResourceDefinition, status bool, at *field.Path) field.ErrorList {
	if v.Schema == nil || v.Schema.OpenAPIV3Schema == nil {
		return nil
	}
	at = at.Child("openAPIV3Schema")
	if !keepsSchema(v, old) {
		return validateSchemaOnce(env, v.Schema.OpenAPIV3Schema, status, at)
	}
	// An equal schema may still have an empty list that the stored one lacks, and that is not allowed everywhere.
	was := old.Spec.version(v.Name)
	if reflect.DeepEqual(was.Schema, v.Schema) && (!status || hasStatus(*was)) {
		return nil
	}
	errs := validateSchema(env, v.Schema.OpenAPIV3Schema, status, at)
	if len(errs) == 0 {
		return nil
	}
	stored := validateSchema(env, was.Schema.OpenAPIV3Schema, hasStatus(*was), at)
	return errs.Filter(func(e error) bool {
		return slices.ContainsFunc(stored, func(s *field.Error) bool { return s.Error() == e.Error() })
	})
}

// keepsSchema reports whether old, which is nil on create, has the version with the same schema.
func keepsSchema(v *DefinitionVersion, old *CustomResourceDefinition) bool {
	if old == nil {
		return false
	}
	was := old.Spec.version(v.Name)
	return was != nil && equality.Semantic.DeepEqual(was.Schema, v.Schema)
}

func (s *Spec) version(name string) *DefinitionVersion {
	for i := range s.Versions {
		if s.Versions[i].Name == name {
			return &s.Versions[i]
		}
	}
	return nil
}
