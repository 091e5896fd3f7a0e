package crd

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/host/footprint"
	"github.com/keelson-dev/keelson/internal/kubernetes/jsonpath"
)

// resource is one version of a custom resource: how its objects are treated.
type resource struct {
	*compiledSchema

	spec    *Spec
	version *DefinitionVersion
	storage *kind.Custom // of the storage version; nil if it is this one, or if a webhook converts to it

	// unratcheted is the object of the latest update if no rule was ratcheted for it. It spares ratcheted a second evaluation.
	unratcheted atomic.Pointer[unstructured.Unstructured]
}

func (r *resource) strategy(d *CustomResourceDefinition) kind.Strategy {
	s := kind.Strategy{
		Generation: kind.GenerationAlways, Default: r.defaults, Validate: r.validate, ValidateStatus: r.validateStatus,
		Warnings: finalizerWarnings,
		Columns:  r.columns(), Fields: r.fields(), Terminating: d.DeletionTimestamp != nil, Deprecation: r.deprecation(), NeedsVersion: true,
	}
	if !r.spec.PreserveUnknownFields {
		s.Prune = r.prune
	}
	if sub := r.version.Subresources; sub != nil {
		s.Status = sub.Status != nil
		if sub.Scale != nil {
			s.Scale = scaleOf(sub.Scale)
		}
	}
	return s
}

func (r *resource) openAPI() []byte {
	if r.version.Schema == nil || r.version.Schema.OpenAPIV3Schema == nil {
		return []byte(`{"type":"object","x-kubernetes-preserve-unknown-fields":true}`)
	}
	var selectable []map[string]string
	for _, f := range r.version.SelectableFields {
		selectable = append(selectable, map[string]string{"fieldPath": strings.TrimPrefix(f.JSONPath, ".")})
	}
	data, err := json.Marshal(struct {
		*JSONSchemaProps

		Selectable []map[string]string `json:"x-kubernetes-selectable-fields,omitempty"`
	}{r.version.Schema.OpenAPIV3Schema, selectable})
	if err != nil {
		return []byte(`{"type":"object"}`)
	}
	return data
}

func (r *resource) prune(obj kind.Instance) []string {
	root, err := r.root()
	if err != nil {
		return nil // validation says so
	}
	return prune(obj.(*unstructured.Unstructured).Object, root)
}

func (r *resource) malformed(obj kind.Instance) error {
	if root, err := r.root(); err == nil {
		if e := malformed(root, nil, content(obj), true); e != nil {
			return e
		}
	}
	return nil
}

func (r *resource) unscaled(obj kind.Instance) (string, error) {
	sub := r.version.Subresources
	if sub == nil || sub.Scale == nil {
		return "", nil
	}
	_, found, err := unstructured.NestedInt64(content(obj), names(sub.Scale.SpecReplicasPath)...)
	if err == nil {
		_, _, err = unstructured.NestedInt64(content(obj), names(sub.Scale.StatusReplicasPath)...)
	}
	if path := sub.Scale.LabelSelectorPath; err == nil && path != nil && *path != "" {
		_, _, err = unstructured.NestedString(content(obj), names(*path)...)
	}
	if found || err != nil {
		return "", err
	}
	return sub.Scale.SpecReplicasPath, nil
}

// defaults leaves an object alone if they are too large. The server rejects such an object, but a stored one must stay readable when its
// CRD gains defaults.
func (r *resource) defaults(obj kind.Instance) {
	if root, err := r.root(); err == nil && defaultsCost(content(obj), root) <= footprint.MaxCost {
		applyDefaults(content(obj), root)
	}
}

// schemaCost is the cost of the defaults that an object lacks, and of the items of its sets, each of which is a managed field.
func (r *resource) schemaCost(obj kind.Instance) int64 {
	const perSetItem = 768
	root, err := r.root()
	if err != nil {
		return 0
	}
	cost := defaultsCost(content(obj), root)
	walk(root, newTrail(), content(obj), func(n *node) bool { return n.hasSets }, func(n *node, _ trail, v any) {
		if list, ok := v.([]any); ok && n.listType == listSet {
			cost += perSetItem * int64(len(list))
		}
	})
	return cost
}

// validate validates an object against its schema and CEL rules; old is nil on create.
func (r *resource) validate(obj, old kind.Instance) field.ErrorList {
	return r.validateBy(obj, old, func(root *node, object, before map[string]any) field.ErrorList {
		var was any
		if before != nil {
			was = before
		}
		errs := validateKeywords(root, nil, object, was, was != nil)
		errs = append(errs, r.validateScale(object, true)...)
		errs = append(errs, validateEmbedded(root, nil, object, r.excused(obj, old))...)
		return append(errs, validateListTypes(root, object, was)...)
	})
}

// excused returns the part of old whose invalid embedded resources an update may keep, or nil on create. The status subresource stores
// those unchecked, and kube-apiserver rejects the next update for them. They never keep a deleted object from going.
func (r *resource) excused(obj, old kind.Instance) any {
	before := content(old)
	if before == nil {
		return nil
	}
	finalizes := old.GetDeletionTimestamp() != nil && len(obj.GetFinalizers()) < len(old.GetFinalizers())
	if sub := r.version.Subresources; sub != nil && sub.Status != nil && !finalizes {
		before = maps.Clone(before)
		delete(before, "status")
	}
	return before
}

// validateStatus is validate for the status subresource, for which only the keywords of the status count.
func (r *resource) validateStatus(obj, old kind.Instance) field.ErrorList {
	return r.validateBy(obj, old, func(root *node, object, before map[string]any) (errs field.ErrorList) {
		if status, ok := object["status"]; ok {
			errs = validateKeywords(root.child("status"), field.NewPath("status"), status, before["status"], true)
		}
		errs = append(errs, r.validateScale(object, false)...)
		return append(errs, validateListTypes(root, object, before)...)
	})
}

// validateBy is evaluate, and then checks that the storage version need not drop malformed parts of an embedded resource.
func (r *resource) validateBy(obj, old kind.Instance, check func(root *node, object, before map[string]any) field.ErrorList) field.ErrorList {
	errs := r.evaluate(obj, old, check)
	if len(errs) > 0 || r.storage == nil {
		return errs
	}
	if e := (*field.Error)(nil); errors.As(r.storage.Malformed(obj), &e) && r.storage.Malformed(old) == nil {
		return field.ErrorList{e}
	}
	return nil
}

// evaluate runs check and then, unless its errors make that pointless, the CEL rules.
func (r *resource) evaluate(obj, old kind.Instance, check func(root *node, object, before map[string]any) field.ErrorList) field.ErrorList {
	root, err := r.root()
	if err != nil {
		return field.ErrorList{field.InternalError(nil, fmt.Errorf("the schema of %s cannot be used: %w", r.spec.Names.Kind, err))}
	}
	if e := checkPatternCost(r.patterns().matches(content(obj)), r.patterns().matches(content(old))); e != nil {
		return field.ErrorList{e}
	}
	errs := check(root, content(obj), content(old))
	rules, err := r.rules()
	if err != nil {
		return append(errs, field.InternalError(nil, err))
	}
	if rules == nil {
		return errs
	}
	if blocking(errs) || blockingMeta(content(obj)) {
		return append(errs, field.Invalid(nil, nil, errNotChecked))
	}
	if content(old) == nil {
		return append(errs, rules.validate(content(obj), nil)...)
	}
	done := rules.run(ruleWalk{ratchet: true}, content(obj), content(old))
	clean, _ := obj.(*unstructured.Unstructured)
	if len(done.warnings) > 0 {
		clean = nil
	}
	r.unratcheted.Store(clean)
	return append(errs, done.errs...)
}

// content is an object's JSON; nil for no object.
func content(obj kind.Instance) map[string]any {
	if u, ok := obj.(*unstructured.Unstructured); ok {
		return u.Object
	}
	return nil
}

// ratcheted returns the CEL rules that unchanged values fail.
func (r *resource) ratcheted(obj, old kind.Instance, errs field.ErrorList) []string {
	if u, ok := obj.(*unstructured.Unstructured); ok && r.unratcheted.CompareAndSwap(u, nil) {
		return nil
	}
	if rules, err := r.rules(); err == nil && rules != nil && !slices.ContainsFunc(errs, func(e *field.Error) bool { return e.Detail == errNotChecked }) {
		return rules.ratcheted(content(obj), content(old))
	}
	return nil
}

// finalizerWarnings are about new finalizers without a domain.
func finalizerWarnings(obj, old kind.Instance) (out []string) {
	var had []string
	if old != nil {
		had = old.GetFinalizers()
	}
	for _, f := range slices.Compact(slices.Sorted(slices.Values(obj.GetFinalizers()))) {
		if strings.Contains(f, "/") || slices.Contains(had, f) || f == metav1.FinalizerOrphanDependents || f == metav1.FinalizerDeleteDependents || f == "kubernetes" {
			continue
		}
		path := ""
		if strings.Contains(f, ".") {
			path = " including a path (/)"
		}
		out = append(out, fmt.Sprintf("metadata.finalizers: %q: prefer a domain-qualified finalizer name%s to avoid accidental conflicts with other finalizer writers", f, path))
	}
	return out
}

// validateScale checks the fields that the scale subresource reads, optionally without the desired replica count.
func (r *resource) validateScale(object map[string]any, withSpec bool) (errs field.ErrorList) {
	if r.version.Subresources == nil || r.version.Subresources.Scale == nil {
		return nil
	}
	s := r.version.Subresources.Scale
	paths := []string{s.SpecReplicasPath, s.StatusReplicasPath}
	if !withSpec {
		paths = paths[1:]
	}
	for _, path := range paths {
		switch n, _, err := unstructured.NestedInt64(object, names(path)...); {
		case err != nil:
			errs = append(errs, field.Invalid(field.NewPath(path), n, err.Error()))
		case n < 0:
			errs = append(errs, field.Invalid(field.NewPath(path), n, "should be a non-negative integer"))
		case n > math.MaxInt32:
			errs = append(errs, field.Invalid(field.NewPath(path), n, fmt.Sprintf("should be less than or equal to %v", math.MaxInt32)))
		}
	}
	if path := s.LabelSelectorPath; path != nil {
		if _, _, err := unstructured.NestedString(object, names(*path)...); err != nil {
			errs = append(errs, field.Invalid(field.NewPath(*path), "", err.Error()))
		}
	}
	return errs
}

func scaleOf(s *ScaleSubresource) *kind.Scale {
	count := func(object map[string]any, path string) int32 {
		v, _ := get(object, names(path))
		n, _ := v.(int64)
		return int32(n) //nolint:gosec // kube-apiserver wraps a count that another version has stored
	}
	return &kind.Scale{
		Get: func(obj kind.Instance) autoscalingv1.Scale {
			object := obj.(*unstructured.Unstructured).Object
			out := autoscalingv1.Scale{
				Spec:   autoscalingv1.ScaleSpec{Replicas: count(object, s.SpecReplicasPath)},
				Status: autoscalingv1.ScaleStatus{Replicas: count(object, s.StatusReplicasPath)},
			}
			if s.LabelSelectorPath != nil && *s.LabelSelectorPath != "" {
				v, _ := get(object, names(*s.LabelSelectorPath))
				out.Status.Selector, _ = v.(string)
			}
			return out
		},
		Set: func(obj kind.Instance, replicas int32) {
			set(obj.(*unstructured.Unstructured).Object, names(s.SpecReplicasPath), int64(replicas))
		},
	}
}

// fields are the version's selectable fields.
func (r *resource) fields() map[string]func(kind.Instance) string {
	if len(r.version.SelectableFields) == 0 {
		return nil
	}
	out := make(map[string]func(kind.Instance) string, len(r.version.SelectableFields))
	for _, f := range r.version.SelectableFields {
		path := names(f.JSONPath)
		out[strings.Join(path, ".")] = func(obj kind.Instance) string {
			v, ok := get(obj.(*unstructured.Unstructured).Object, path)
			if !ok || v == nil {
				return ""
			}
			return fmt.Sprint(v)
		}
	}
	return out
}

// deprecation is what users of a deprecated version are told.
func (r *resource) deprecation() string {
	v := r.version
	if !v.Deprecated {
		return ""
	}
	if v.DeprecationWarning != nil {
		return *v.DeprecationWarning
	}
	out := fmt.Sprintf("%s/%s %s is deprecated", r.spec.Group, v.Name, r.spec.Names.Kind)
	var better []string
	for _, other := range r.spec.Versions {
		if other.Served && !other.Deprecated && kind.CompareVersions(other.Name, v.Name) < 0 {
			better = append(better, other.Name)
		}
	}
	if len(better) > 0 {
		out += fmt.Sprintf("; use %s/%s %s", r.spec.Group, slices.MinFunc(better, kind.CompareVersions), r.spec.Names.Kind)
	}
	return out
}

// columns are what kubectl get prints: the name, and the version's own columns or else the age.
func (r *resource) columns() []kind.Column {
	out := []kind.Column{{
		Name: "Name", Type: "string", Format: "name", Description: metav1.ObjectMeta{}.SwaggerDoc()["name"],
		Cell: func(obj kind.Instance, _ time.Time) any { return obj.GetName() },
	}}
	own := r.version.AdditionalPrinterColumns
	if len(own) == 0 {
		own = []PrinterColumn{{Name: "Age", Type: "date", Description: metav1.ObjectMeta{}.SwaggerDoc()["creationTimestamp"], JSONPath: ".metadata.creationTimestamp"}}
	}
	for _, c := range own {
		path, err := jsonpath.Parse(c.JSONPath)
		if err != nil && !errors.Is(err, jsonpath.ErrLimit) { // kube-apiserver accepts such a CRD too, and stops at this column
			break
		}
		if c.Description == "" {
			c.Description = "Custom resource definition column (in JSONPath format): " + c.JSONPath
		}
		out = append(out, kind.Column{
			Name: c.Name, Type: c.Type, Format: c.Format, Description: c.Description, Priority: c.Priority,
			Cell: func(obj kind.Instance, now time.Time) any {
				if err != nil {
					return nil
				}
				found := path.Find(obj.(*unstructured.Unstructured).Object)
				if len(found) == 0 {
					return nil
				}
				return cell(c.Type, found[0], now)
			},
		})
	}
	return out
}

// cell is a value as a column of a type shows it; nil when it is of another type.
func cell(columnType string, v any, now time.Time) any {
	switch columnType {
	case "integer":
		switch n := v.(type) {
		case int64:
			return n
		case float64:
			return int64(n)
		}
	case "number":
		switch n := v.(type) {
		case int64:
			return float64(n)
		case float64:
			return n
		}
	case "boolean":
		if b, ok := v.(bool); ok {
			return b
		}
	case "string":
		switch v.(type) {
		case nil:
			return "<no value>"
		case map[string]any, []any:
			if data, err := json.Marshal(v); err == nil {
				return string(data)
			}
		default:
			return fmt.Sprint(v)
		}
	case "date":
		s, ok := v.(string)
		if !ok {
			return nil
		}
		var at metav1.Time
		if err := at.UnmarshalQueryParameter(s); err != nil {
			return "<invalid>"
		}
		if at.IsZero() {
			return "<unknown>"
		}
		return duration.HumanDuration(now.Sub(at.Time))
	}
	return nil
}

// definitionColumns are kubectl's for definitions themselves.
func definitionColumns() []kind.Column {
	column := func(name, description string, priority int32, cell func(d *CustomResourceDefinition) any) kind.Column {
		return kind.Column{Name: name, Type: "string", Description: description, Priority: priority, Cell: func(obj kind.Instance, _ time.Time) any { return cell(obj.(*CustomResourceDefinition)) }}
	}
	columns := []kind.Column{
		column("Name", "Name of the definition", 0, func(d *CustomResourceDefinition) any { return d.Name }),
		column("Scope", "Cluster or Namespaced", 0, func(d *CustomResourceDefinition) any { return string(d.Spec.Scope) }),
		column("Versions", "Versions that are served", 0, func(d *CustomResourceDefinition) any {
			var served []string
			for _, v := range d.Spec.Versions {
				switch {
				case v.Served && v.Storage:
					served = append(served, v.Name+"(storage)")
				case v.Served:
					served = append(served, v.Name)
				}
			}
			slices.Sort(served)
			return strings.Join(served, ",")
		}),
		column("Created At", "When the definition was created", 0, func(d *CustomResourceDefinition) any { return d.CreationTimestamp.UTC().Format(time.RFC3339) }),
		column("Group", "API group", 1, func(d *CustomResourceDefinition) any { return d.Spec.Group }),
		column("Kind", "Kind of the custom resources", 1, func(d *CustomResourceDefinition) any { return d.Spec.Names.Kind }),
		column("ShortNames", "Short names", 1, func(d *CustomResourceDefinition) any { return strings.Join(d.Spec.Names.ShortNames, ",") }),
		column("Established", "Whether the custom resources are served", 1, func(d *CustomResourceDefinition) any { return isTrue(d, Established) }),
	}
	columns[0].Format, columns[3].Type, columns[7].Type = "name", "date", "boolean"
	return columns
}
