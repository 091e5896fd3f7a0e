package crd

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Tagged returns a kind that is validated, defaulted, merged and printed as the struct tags of its Go type specify. A control plane and
// the test kits call it for each of their kinds that has such tags. An apiserver.Server alone rejects such a kind without it.
//
//	type FleetSpec struct {
//		Size  int32  `json:"size" minimum:"1" maximum:"9" printColumn:"Size"`
//		Mode  string `json:"mode,omitempty" enum:"duel,team" default:"duel" rule:"self == oldSelf" message:"cannot be changed"`
//		Ports []Port `json:"ports,omitempty" listMapKeys:"name"`
//	}
//
// The tags are:
//
//   - minimum, maximum, minLength, maxLength, pattern, format, minItems, maxItems, minProperties, maxProperties and
//     description: the OpenAPI keywords.
//   - enum: values separated by commas.
//   - rule: a CEL expression over self and oldSelf, with an optional message. Put a rule about several fields on the
//     field that contains them.
//   - default: a string as it is, any other value as JSON. Only a pointer can tell an absent value from 0, false or "". Any other
//     field needs omitempty or omitzero, and a tag that excludes its zero value, which is then rejected in JSON.
//   - listType (atomic, set or map), listMapKeys (JSON names separated by commas; implies map, and that the keys are
//     required) and mapType (atomic or granular): how server-side apply merges. patchStrategy and patchMergeKey also work.
//   - printColumn: a heading for kubectl get, with ",wide" for -o wide. On a list of conditions, the column shows the
//     status of the condition with that type. NAME and AGE are added, and so are the built-in columns of units, agents and sets.
//   - selectable: "true" allows the field in field selectors.
//   - scale: "replicas" on one integer in the spec and one in the status, and optionally "selector" on a string,
//     add the scale subresource.
//
// A field is required unless it is a pointer or has omitempty, omitzero or a default. A []metav1.Condition is a map
// by type, and is validated as in Kubernetes. Updates are validated only where they change the object, so objects
// that were stored before a tag was added stay usable. The schema is published in OpenAPI.
//
// The kind's own Default and Validate functions run after those of the tags. Call Tagged after kind.Type.With, which
// would replace the latter. The error names each tag that is misspelled, malformed or on a field of the wrong type.
func Tagged[T kind.Instance](t kind.Type[T]) (kind.Type[T], error) {
	k := t.Kind()
	tags, err := newTagged(k, false)
	if err != nil {
		return t, fmt.Errorf("kind %s: %w", k.Name, err)
	}
	s := tags.strategy()
	if s.Columns != nil && k.Columns != nil && !sameFuncs(s.Columns, k.Columns) || s.Scale != nil && k.Scale != nil && !sameFuncs(s.Scale, k.Scale) {
		return t, fmt.Errorf("kind %s: use either the tags printColumn and scale, or Strategy.Columns and Strategy.Scale", k.Name)
	}
	s.Validate, s.ValidateStatus = chain(s.Validate, k.Validate), chain(s.ValidateStatus, k.ValidateStatus)
	if first, own := s.Default, k.Default; first != nil && own != nil && !sameFuncs(first, own) {
		s.Default = func(obj kind.Instance) { first(obj); own(obj) }
	}
	if s.Fields != nil {
		maps.Copy(s.Fields, k.Fields)
	}
	data, err := json.Marshal(tags.schema())
	if err != nil {
		return t, err
	}
	out := t.With(s)
	out.Kind().Schema = func() []byte { return data }
	return out, nil
}

// chain returns validation by first and then by own, which may be nil.
func chain(first, own func(obj, old kind.Instance) field.ErrorList) func(obj, old kind.Instance) field.ErrorList {
	if own == nil || sameFuncs(first, own) {
		return first
	}
	return func(obj, old kind.Instance) field.ErrorList { return append(first(obj, old), own(obj, old)...) }
}

// tagged is the behavior that the struct tags of a kind specify. Its methods are the functions of the kind's strategy,
// by which Export tells them from the application's.
type tagged struct {
	resource *resource // the same version as a CRD
	status   bool      // the kind has a status subresource
	root     *node
	rules    *ruleTree // nil without rules
	defaults defaulter
	lacking  func(document map[string]any, subresource string) field.ErrorList
	goType   reflect.Type
}

// newTagged reads and checks a kind's tags. With export, the schema is that of the kind's CRD.
func newTagged(k *kind.Kind, export bool) (*tagged, error) {
	if k.IsDynamic() {
		return nil, errors.New("the kind has no Go type with struct tags")
	}
	return readTags(k, k.GoType(), export)
}

func readTags(k *kind.Kind, goType reflect.Type, export bool) (*tagged, error) {
	env := sync.OnceValues(expr.NewEnv)
	b := &schemaBuilder{version: DefinitionVersion{Name: k.Version}, defaults: defaulter{}, export: export}
	b.satisfies = func(p *JSONSchemaProps, value []byte) bool { return satisfies(env, p, value) }
	p, err := b.root(goType.Elem())
	if err != nil {
		return nil, err
	}
	t := &tagged{
		resource: &resource{compiledSchema: &compiledSchema{}, spec: &Spec{}, version: &b.version}, status: k.Status || k.Stored().Status,
		defaults: b.defaults, lacking: required(p), goType: goType,
	}
	v := &b.version
	v.Schema, v.Subresources = &Validation{OpenAPIV3Schema: p}, &Subresources{}
	if t.status {
		v.Subresources.Status = &StatusSubresource{}
	}
	if b.scale != (ScaleSubresource{}) {
		if v.Subresources.Scale = &b.scale; b.scale.SpecReplicasPath == "" || b.scale.StatusReplicasPath == "" {
			return nil, errors.New(`tag scale: "replicas" is needed on one integer in the spec and one in the status`)
		}
	}
	if v.AdditionalPrinterColumns != nil {
		v.AdditionalPrinterColumns = append(v.AdditionalPrinterColumns, PrinterColumn{Name: "Age", Type: "date", JSONPath: ".metadata.creationTimestamp"})
	}
	if errs := validateSchema(env, p, false, field.NewPath("schema")); len(errs) > 0 {
		return nil, errs.ToAggregate()
	}
	t.resource.patterns = sync.OnceValue(v.patterns)
	t.root, t.rules, err = compileAll(env, p, true)
	return t, err
}

func compileAll(env func() (*expr.Env, error), p *JSONSchemaProps, root bool) (*node, *ruleTree, error) {
	n, err := compile(p)
	if err != nil || !n.hasRules() {
		return n, nil, err
	}
	e, err := env()
	if err != nil {
		return nil, nil, err
	}
	return n, compileRules(e, n, root), nil
}

// satisfies reports whether a value in JSON is valid by a schema and its rules.
func satisfies(env func() (*expr.Env, error), p *JSONSchemaProps, value []byte) bool {
	n, rules, err := compileAll(env, &JSONSchemaProps{Type: "object", Properties: map[string]JSONSchemaProps{"value": *p}}, false)
	v, unread := JSON{Raw: value}.value()
	if err != nil || unread != nil || v == nil {
		return false
	}
	object := map[string]any{"value": v}
	return len(validateValue(n, nil, object)) == 0 && (rules == nil || len(rules.validate(object, nil)) == 0)
}

func (t *tagged) schema() *JSONSchemaProps { return t.resource.version.Schema.OpenAPIV3Schema }

// strategy returns the parts of a strategy that the tags specify.
func (t *tagged) strategy() kind.Strategy {
	s := kind.Strategy{Validate: t.validate, ValidateStatus: t.validate, Required: t.required}
	if len(t.defaults) > 0 {
		s.Default = t.applyDefaults
	}
	v := t.resource.version
	if v.AdditionalPrinterColumns != nil {
		s.Columns = t.columns()
	}
	if v.Subresources.Scale != nil {
		s.Scale = &kind.Scale{Get: t.getScale, Set: t.setScale}
	}
	s.Fields = t.resource.fields()
	for name, get := range s.Fields {
		s.Fields[name] = taggedField(get).value
	}
	return s
}

func (t *tagged) columns() []kind.Column {
	columns := t.resource.columns()
	for i, c := range columns {
		columns[i].Cell, columns[i].Additional = taggedCell(c.Cell).value, true
	}
	return columns
}

// required reports missing fields, and the invalid zero values that a default would otherwise replace.
func (t *tagged) required(document map[string]any, subresource string) field.ErrorList {
	errs := t.lacking(document, subresource)
	if len(t.defaults) == 0 {
		return errs
	}
	return append(errs, t.validateLost(document, subresource, func(n *node) bool { return n.hasDefaults })...)
}

func (t *tagged) applyDefaults(obj kind.Instance) { t.defaults.apply(reflect.ValueOf(obj)) }

func (t *tagged) validate(obj, old kind.Instance) field.ErrorList {
	now, err := t.document(obj)
	if err != nil {
		return field.ErrorList{field.InternalError(nil, err)}
	}
	if old == nil && t.status {
		delete(now, "status") // a new object has none, although its Go type shows zero values
	}
	if e := checkPatternCost(t.resource.patterns().matches(now), t.storedMatches(old)); e != nil {
		return field.ErrorList{e}
	}

	var errs field.ErrorList
	compare := old != nil && t.rules != nil
	if !compare { // without rules, the old object can only excuse errors
		errs = validateValue(t.root, nil, now)
		compare = old != nil && len(errs) > 0
	}
	var before map[string]any
	if compare {
		if before, err = t.document(old); err != nil {
			return field.ErrorList{field.InternalError(nil, err)}
		}
		if errs = validateChange(t.root, nil, now, before); len(errs) > 0 {
			// Items with duplicate keys, stored before their list became a map, are not recognized as unchanged.
			stored := validateChange(t.root, nil, before, before)
			errs = slices.DeleteFunc(errs, func(e *field.Error) bool {
				return slices.ContainsFunc(stored, func(s *field.Error) bool { return s.Error() == e.Error() })
			})
		}
	}
	errs = append(errs, t.resource.validateScale(now, true)...)
	if t.rules != nil && !blocking(errs) {
		errs = append(errs, t.rules.validate(now, before)...)
	}
	return errs
}

// storedMatches returns the matches of an object that may be nil. It converts the object only if they are needed.
func (t *tagged) storedMatches(old kind.Instance) iter.Seq[match] {
	return func(yield func(match) bool) {
		if old == nil {
			return
		}
		if before, err := t.document(old); err == nil {
			t.resource.patterns().matches(before)(yield)
		}
	}
}

// document returns an object as its schema sees it.
func (t *tagged) document(obj kind.Instance) (map[string]any, error) {
	object, err := asJSON(withoutManagedFields(obj))
	spec := t.schema().Properties["spec"]
	fillNulls(&spec, object["spec"])
	return object, err
}

func (t *tagged) getScale(obj kind.Instance) autoscalingv1.Scale {
	return scaleOf(t.resource.version.Subresources.Scale).Get(asUnstructured(obj))
}

func (t *tagged) setScale(obj kind.Instance, replicas int32) {
	patch := map[string]any{}
	set(patch, names(t.resource.version.Subresources.Scale.SpecReplicasPath), int64(replicas))
	if data, err := json.Marshal(patch); err == nil {
		_ = json.Unmarshal(data, obj) // it fails, and changes nothing, only if the field is narrower than int32
	}
}

// taggedCell and taggedField adapt the functions of a custom resource to objects with a Go type.
type (
	taggedCell  func(kind.Instance, time.Time) any
	taggedField func(kind.Instance) string
)

func (f taggedCell) value(obj kind.Instance, now time.Time) any { return f(asUnstructured(obj), now) }
func (f taggedField) value(obj kind.Instance) string            { return f(asUnstructured(obj)) }

// asUnstructured converts an object that has passed validation, which would have reported that it has no JSON.
func asUnstructured(obj kind.Instance) *unstructured.Unstructured {
	object, _ := asJSON(withoutManagedFields(obj))
	return &unstructured.Unstructured{Object: object}
}

// withoutManagedFields returns a shallow copy. No schema, rule or column can refer to those fields, and they are often half of the JSON.
func withoutManagedFields(obj kind.Instance) kind.Instance {
	obj = kind.Shallow(obj)
	obj.SetManagedFields(nil)
	return obj
}

func asJSON(obj kind.Instance) (map[string]any, error) {
	data, err := json.Marshal(obj)
	if err != nil {
		return nil, err
	}
	var out map[string]any
	err = kjson.UnmarshalCaseSensitivePreserveInts(data, &out)
	return out, err
}
