package builtin

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// behaviour is kind.Strategy over the kind's own Go type: old is nil on create.
type behaviour[T kind.Instance] struct {
	defaults        func(obj T)
	prepare         func(obj, old T)
	name            nameRule // the form of metadata.name; nil means a DNS subdomain
	validate        func(obj, old T) field.ErrorList
	prepareStatus   func(obj, old T)
	validateStatus  func(obj, old T) field.ErrorList
	parts           map[string]kind.Part
	warnings        func(obj, old T) []string
	alike           func(obj T) bool
	status          bool
	orphanByDefault bool
	generation      kind.Generation
	scale           *kind.Scale
	gracePeriod     func(obj T, requested *int64) int64
	columns         []kind.Column
	fields          map[string]func(T) string
	indexedField    string
	claims          func(obj T) []string
	subresources    []string
	verbs           []string // nil means all of them
	shortFinalizers bool     // set by of
	staticNames     bool     // set by of: names with staticSuffix are reserved
}

// of gives the kind with the behaviour b.
func (b behaviour[T]) of(t kind.Type[T]) *kind.Kind {
	b.shortFinalizers = allowsShortFinalizers(t.Kind())
	b.staticNames = t.Kind().Group == "admissionregistration.k8s.io"
	s := kind.Strategy{
		Status: b.status, Generation: b.generation, OrphanByDefault: b.orphanByDefault, Scale: b.scale, Columns: b.columns, Subresources: b.subresources, Verbs: b.verbs, Parts: b.parts, NameRule: b.name,
		Default: adapt(b.defaults), Prepare: together(b.prepare), Validate: b.validator(), PrepareStatus: together(b.prepareStatus), ValidateStatus: b.statusValidator(), Warnings: pair(b.warnings),
	}
	if b.alike != nil {
		s.Alike = func(obj kind.Instance) bool { return b.alike(obj.(T)) }
	}
	if b.gracePeriod != nil {
		s.GracePeriod = func(obj kind.Instance, requested *int64) int64 { return b.gracePeriod(obj.(T), requested) }
	}
	if b.claims != nil {
		s.Claims = func(obj kind.Instance) []string { return b.claims(obj.(T)) }
	}
	if len(b.fields) > 0 {
		s.Fields = make(map[string]func(kind.Instance) string, len(b.fields))
		for name, get := range b.fields {
			s.Fields[name] = func(obj kind.Instance) string { return get(obj.(T)) }
		}
	}
	s.IndexedField = b.indexedField
	s.Deprecation = deprecation(t.Kind())
	return t.With(s).Kind()
}

// thisMinor is the minor version of Kubernetes whose kinds these are.
const thisMinor = 37

// deprecation says that a kind is deprecated, where k8s.io/api does, in kube-apiserver's words.
func deprecation(k *kind.Kind) string {
	old, ok := k.New().(interface{ APILifecycleDeprecated() (major, minor int) })
	if !ok {
		return ""
	}
	major, minor := old.APILifecycleDeprecated()
	if major == 1 && minor > thisMinor {
		return "" // not yet
	}
	out := fmt.Sprintf("%s %s is deprecated in v%d.%d+", k.APIVersion(), k.Name, major, minor)
	if better, ok := old.(interface {
		APILifecycleReplacement() schema.GroupVersionKind
	}); ok {
		use := better.APILifecycleReplacement()
		out += fmt.Sprintf("; use %s %s", use.GroupVersion(), use.Kind)
	}
	return out
}

// together is f over plain instances; old is nil on create.
func together[T kind.Instance](f func(obj, old T)) func(obj, old kind.Instance) {
	if f == nil {
		return nil
	}
	return func(obj, old kind.Instance) {
		o, _ := old.(T)
		f(obj.(T), o)
	}
}

// part makes a subresource that writes a part of the object.
func part[T kind.Instance](metadata kind.Metadata, take func(into, from T), validate func(obj, old T) field.ErrorList) kind.Part {
	return kind.Part{Metadata: metadata, Take: together(take), Validate: checked(validate)}
}

// checked is validate over plain instances. What several rules find is said once.
func checked[T kind.Instance](validate func(obj, old T) field.ErrorList) func(obj, old kind.Instance) field.ErrorList {
	check := pair(validate)
	if check == nil {
		return nil
	}
	return func(obj, old kind.Instance) field.ErrorList {
		errs := check(obj, old)
		if len(errs) < 2 {
			return errs
		}
		said := make(map[string]bool, len(errs))
		return slices.DeleteFunc(errs, func(e *field.Error) bool {
			text := e.Error()
			again := said[text]
			said[text] = true
			return again
		})
	}
}

func (b behaviour[T]) validator() func(obj, old kind.Instance) field.ErrorList {
	check := checked(b.validate)
	rule := b.name
	if rule == nil {
		rule = dnsSubdomain
	}
	return func(obj, old kind.Instance) field.ErrorList {
		var errs field.ErrorList
		if obj.GetName() != "" { // a name is required by the server, which may still generate one
			errs = checkName(obj.GetName(), field.NewPath("metadata", "name"), rule)
		}
		if b.staticNames && old == nil && strings.HasSuffix(obj.GetName(), staticSuffix) {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "name"), obj.GetName(),
				fmt.Sprintf("names ending with %q are reserved for static manifest-based configurations and cannot be managed via the API", staticSuffix)))
		}
		errs = append(errs, b.checkFinalizers(obj)...)
		if check == nil {
			return errs
		}
		own := check(obj, old)
		if len(own) > 0 && old != nil {
			stored := old.(runtime.Object).DeepCopyObject().(T)
			if b.defaults != nil {
				b.defaults(stored)
			}
			finalizes := old.GetDeletionTimestamp() != nil && len(obj.GetFinalizers()) < len(old.GetFinalizers())
			own = withoutStored(own, check(stored, stored), finalizes)
		}
		return append(errs, own...)
	}
}

// withoutStored drops the errors that the stored object has too. An object that an earlier release accepted can so be
// updated, and have its finalizers removed. Errors in annotations and in the status are dropped only if all is set:
// those can be stored today, and kube-apiserver rejects the next update for them.
func withoutStored(errs, stored field.ErrorList, all bool) field.ErrorList {
	known := make(map[string]bool, len(stored))
	for _, e := range stored {
		known[e.Error()] = all || e.Detail != textNonConvertible && !slices.ContainsFunc([]string{"metadata.annotations", "metadata.nodeSwapStatus", "status."},
			func(prefix string) bool { return strings.HasPrefix(e.Field, prefix) })
	}
	return slices.DeleteFunc(errs, func(e *field.Error) bool { return known[e.Error()] })
}

// statusValidator also checks finalizers, which most status subresources write.
func (b behaviour[T]) statusValidator() func(obj, old kind.Instance) field.ErrorList {
	if !b.status {
		return nil
	}
	check := checked(b.validateStatus)
	return func(obj, old kind.Instance) field.ErrorList {
		errs := b.checkFinalizers(obj)
		if check == nil {
			return errs
		}
		return append(errs, check(obj, old)...)
	}
}

// allowsShortFinalizers reports whether kube-apiserver accepts a finalizer without a domain on a kind.
func allowsShortFinalizers(k *kind.Kind) bool {
	return k.Group == "admissionregistration.k8s.io" || k.Group == "" && k.Name == "Event" ||
		slices.Contains([]string{"Lease", "PodDisruptionBudget", "RuntimeClass"}, k.Name)
}

// checkFinalizers refuses short names that nobody knows.
func (b behaviour[T]) checkFinalizers(obj kind.Instance) (errs field.ErrorList) {
	if b.shortFinalizers {
		return nil
	}
	for i, f := range obj.GetFinalizers() {
		known := f == string(corev1.FinalizerKubernetes) || f == metav1.FinalizerOrphanDependents || f == metav1.FinalizerDeleteDependents
		if !known && !strings.Contains(f, "/") {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "finalizers").Index(i), f, "name is neither a standard finalizer name nor is it fully qualified"))
		}
	}
	return errs
}

func adapt[T kind.Instance](f func(T)) func(kind.Instance) {
	if f == nil {
		return nil
	}
	return func(obj kind.Instance) { f(obj.(T)) }
}

func pair[T kind.Instance, R any](f func(obj, old T) R) func(obj, old kind.Instance) R {
	if f == nil {
		return nil
	}
	return func(obj, old kind.Instance) R {
		o, _ := old.(T)
		return f(obj.(T), o)
	}
}

// column makes a column over the kind's own Go type.
func column[T kind.Instance](name, description string, cell func(obj T, now time.Time) any) kind.Column {
	return kind.Column{Name: name, Type: "string", Description: description, Cell: func(obj kind.Instance, now time.Time) any { return cell(obj.(T), now) }}
}

// wide makes a column that only -o wide shows.
func wide[T kind.Instance](name, description string, cell func(obj T, now time.Time) any) kind.Column {
	c := column(name, description, cell)
	c.Priority = 1
	return c
}

// number makes a column of integers.
func number[T kind.Instance](name, description string, cell func(obj T, now time.Time) any) kind.Column {
	c := column(name, description, cell)
	c.Type = "integer"
	return c
}

// flag makes a column of truths.
func flag[T kind.Instance](name, description string, cell func(obj T) any) kind.Column {
	c := column(name, description, func(obj T, _ time.Time) any { return cell(obj) })
	c.Type = "boolean"
	return c
}

// text makes a column of a string.
func text[T kind.Instance](name, description string, get func(obj T) string) kind.Column {
	return column(name, description, func(obj T, _ time.Time) any { return get(obj) })
}

// set gives *p a value when it has none.
func set[T comparable](p *T, value T) {
	var zero T
	if *p == zero {
		*p = value
	}
}

// setPtr gives an optional field a value when it has none.
func setPtr[T any](p **T, value T) {
	if *p == nil {
		*p = &value
	}
}

// sorted goes through a map in the order of its keys, so that the same object gets the same errors in the same order.
func sorted[K ~string, V any](m map[K]V) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

// deref reads an optional field; absent is the zero value.
func deref[T any](p *T) T {
	if p == nil {
		var zero T
		return zero
	}
	return *p
}
