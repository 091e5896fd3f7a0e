package crd

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	openapierrors "k8s.io/kube-openapi/pkg/validation/errors"
)

// maxValueErrors ends the validation of an object: nobody reads more.
const maxValueErrors = 100

// validateValue validates a new value against everything in its schema except CEL rules.
func validateValue(n *node, at *field.Path, v any) field.ErrorList {
	return validateChange(n, at, v, nil)
}

// validateChange is validateValue for an update from old. Most errors in unchanged values are ignored, so that objects that were
// stored before a schema was tightened can still be changed elsewhere. Source: KEP-4008, CRD validation ratcheting.
func validateChange(n *node, at *field.Path, v, old any) field.ErrorList {
	errs := validateKeywords(n, at, v, old, old != nil)
	errs = append(errs, validateEmbedded(n, at, v, old)...)
	return append(errs, validateListTypes(n, v, old)...)
}

// validateKeywords validates a value against the OpenAPI keywords of its schema. Known means that old is its previous value.
// Messages name paths relative to base.
func validateKeywords(n *node, base *field.Path, v, old any, known bool) field.ErrorList {
	w := walker{base: base}
	w.value(n, newTrail(), v, old, known)
	return w.errs
}

// walker goes down a value and its schema side by side.
type walker struct {
	base      *field.Path
	inDefault bool
	errs      field.ErrorList
	reported  map[string]bool // allOf, anyOf and oneOf may repeat the error of a property
}

func (w *walker) value(n *node, at trail, v, old any, known bool) {
	if n == nil || len(w.errs) >= maxValueErrors || known && unchanged(n, v, old) {
		return
	}
	if w.inDefault {
		w.report(n.keywords.defaultProblems(at.dotted(), v))
	} else if !n.keywords.valid(v) {
		w.report(n.keywords.problems(at.dotted(), v))
	}
	switch v := v.(type) {
	case map[string]any:
		before, _ := old.(map[string]any)
		for _, name := range n.namesIn(v) {
			if each, ok := v[name]; ok {
				was, had := before[name]
				w.value(n.child(name), at.field(n, name), each, was, had && !isTypeMeta(at, name))
			}
		}
	case []any:
		before := oldItems(n, old)
		for i, each := range v {
			was := before.match(each)
			w.value(n.items, at.index(i), each, was, was != nil)
		}
	}
}

// isTypeMeta reports whether a field is the object's own apiVersion or kind, which are never ratcheted.
func isTypeMeta(at trail, name string) bool {
	return len(at) == 0 && (name == "apiVersion" || name == "kind")
}

func (w *walker) report(problems []error) {
	if w.reported == nil {
		w.reported = map[string]bool{}
	}
	for _, err := range problems {
		if !w.reported[err.Error()] {
			w.reported[err.Error()] = true
			w.errs = append(w.errs, fieldError(w.base, err))
		}
	}
}

// fieldError converts an error of kube-openapi.
func fieldError(at *field.Path, err error) *field.Error {
	var v *openapierrors.Validation
	if !errors.As(err, &v) {
		return field.Invalid(at, "", err.Error())
	}
	if name := strings.TrimPrefix(v.Name, "."); name != "" {
		at = at.Child(name)
	}
	value := v.Value
	if value == nil {
		value = ""
	}
	switch v.Code() {
	case openapierrors.RequiredFailCode:
		return field.Required(at, "")
	case openapierrors.EnumFailCode:
		values := make([]string, len(v.Values))
		for i, each := range v.Values {
			if s, ok := each.(string); ok {
				values[i] = s
			} else if data, err := json.Marshal(each); err == nil {
				values[i] = string(data)
			}
		}
		return field.NotSupported(at, v.Value, values)
	case openapierrors.TooLongFailCode:
		return field.TooLong(at, "", int(number(v.Valid)))
	case openapierrors.MaxItemsFailCode, openapierrors.TooManyPropertiesCode:
		return field.TooMany(at, int(number(v.Value)), int(number(v.Valid)))
	case openapierrors.InvalidTypeCode:
		return field.TypeInvalid(at, value, err.Error())
	}
	return field.Invalid(at, value, err.Error())
}

func number(v any) int64 {
	if n, ok := v.(int64); ok {
		return n
	}
	return -1
}

// blocking reports whether rules in CEL cannot be trusted with a value any more: they would fail for the same reasons.
func blocking(errs field.ErrorList) bool {
	for _, e := range errs {
		switch e.Type {
		case field.ErrorTypeNotSupported, field.ErrorTypeRequired, field.ErrorTypeTooLong, field.ErrorTypeTooMany, field.ErrorTypeTypeInvalid:
			return true
		}
	}
	return false
}

// blockingMeta is blocking for the errors that the server finds in an object's metadata: a field is missing or too long.
func blockingMeta(object map[string]any) bool {
	meta, _ := object["metadata"].(map[string]any)
	length := func(in any, name string) int {
		fields, _ := in.(map[string]any)
		text, _ := fields[name].(string)
		return len(text)
	}
	annotations, _ := meta["annotations"].(map[string]any)
	size := 0
	for key := range annotations {
		size += len(key) + length(annotations, key)
	}
	owners, _ := meta["ownerReferences"].([]any)
	entries, _ := meta["managedFields"].([]any)
	return length(meta, "name") == 0 || size > apivalidation.TotalAnnotationSizeLimitB ||
		slices.ContainsFunc(owners, func(o any) bool {
			return min(length(o, "apiVersion"), length(o, "kind"), length(o, "name"), length(o, "uid")) == 0
		}) ||
		slices.ContainsFunc(entries, func(e any) bool {
			return length(e, "manager") > metavalidation.FieldManagerMaxLength || length(e, "subresource") > metavalidation.MaxSubresourceNameLength
		})
}

const errNotChecked = "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation"
