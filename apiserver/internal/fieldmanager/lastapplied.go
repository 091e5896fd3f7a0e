package fieldmanager

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/structured-merge-diff/v6/merge"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// kubectl can switch between client-side and server-side apply, because the server reads and maintains the annotation of the former.
const (
	kubectlManager        = "kubectl"
	lastAppliedAnnotation = "kubectl.kubernetes.io/last-applied-configuration"
)

// beyondLastApplied returns the conflicts that remain if kubectl owns the fields that still have the value of its last client-side apply.
// An annotation that is missing or unusable excuses none.
func (g *general) beyondLastApplied(live kind.Instance, conflicts merge.Conflicts) merge.Conflicts {
	var last unstructured.Unstructured
	if last.UnmarshalJSON([]byte(live.GetAnnotations()[lastAppliedAnnotation])) != nil || last.GetAPIVersion() != g.kind.APIVersion() {
		return conflicts
	}
	applied, err := g.toTyped(&last)
	if err != nil {
		return conflicts
	}
	current, err := g.toTyped(wrap(g.kind, live))
	if err != nil {
		return conflicts
	}
	fields, err := applied.ToFieldSet()
	if err != nil {
		return conflicts
	}
	since, err := applied.Compare(current)
	if err != nil {
		return conflicts
	}
	unchanged := fields.Difference(since.Modified.Union(since.Added).Union(since.Removed))
	return slices.DeleteFunc(conflicts, func(c merge.Conflict) bool { return unchanged.Has(c.Path) })
}

// updateLastApplied sets the annotation to the configuration, if obj has one. It removes an annotation that would be too large.
func updateLastApplied(obj kind.Instance, configuration *unstructured.Unstructured) error {
	annotations := obj.GetAnnotations()
	if annotations[lastAppliedAnnotation] == "" {
		return nil
	}
	last := configuration.DeepCopy()
	others := last.GetAnnotations()
	delete(others, lastAppliedAnnotation)
	last.SetAnnotations(others)
	text, err := runtime.Encode(unstructured.UnstructuredJSONScheme, last)
	if err != nil {
		return fmt.Errorf("failed to build last-applied annotation: %w", err)
	}
	annotations[lastAppliedAnnotation] = string(text)
	if validation.ValidateAnnotationsSize(annotations) != nil {
		delete(annotations, lastAppliedAnnotation)
	}
	obj.SetAnnotations(annotations)
	return nil
}
