package builtin

import (
	"fmt"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// What the kinds that make pods have in common.

// validatePodsOf checks a template whose pods are replaced when they end, and so must not end by themselves. owner is the kind as the error
// calls it.
func validatePodsOf(owner string, t *corev1.PodTemplateSpec, at *field.Path) field.ErrorList {
	return append(validatePodTemplate(t, at), endless(owner, &t.Spec, at.Child("spec"))...)
}

func endless(owner string, s *corev1.PodSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if s.RestartPolicy != corev1.RestartPolicyAlways {
		errs = append(errs, field.NotSupported(at.Child("restartPolicy"), s.RestartPolicy, []corev1.RestartPolicy{corev1.RestartPolicyAlways}))
	}
	if s.ActiveDeadlineSeconds != nil {
		errs = append(errs, field.Forbidden(at.Child("activeDeadlineSeconds"), "activeDeadlineSeconds in "+owner+" is not Supported"))
	}
	return errs
}

// validateSelected checks a selector and the template whose pods it has to find. what is how the error about an empty selector calls the kind.
func validateSelected(what string, s *metav1.LabelSelector, t *corev1.PodTemplateSpec, at *field.Path) field.ErrorList {
	errs := validateSelectorOf(what, s, at.Child("selector"))
	if _, err := metav1.LabelSelectorAsSelector(s); err != nil {
		return append(errs, field.Invalid(at.Child("selector"), s, "invalid label selector"))
	}
	errs = append(errs, selected(s, t, at.Child("template"))...)
	return append(errs, validatePodsOf("ReplicaSet", t, at.Child("template"))...)
}

// selected reports a template whose pods a selector does not find. One that is not there finds none.
func selected(s *metav1.LabelSelector, t *corev1.PodTemplateSpec, at *field.Path) field.ErrorList {
	parsed, err := metav1.LabelSelectorAsSelector(s)
	if err != nil || parsed.Matches(labels.Set(t.Labels)) {
		return nil
	}
	return field.ErrorList{field.Invalid(at.Child("metadata", "labels"), t.Labels, "`selector` does not match template `labels`")}
}

// maker is an object that makes pods.
type maker interface {
	comparable
	kind.Instance
}

// warnOfPods makes the warnings of a kind from where its template is. They are about new objects, and changes that the generation counts.
// named says that they are about the name too, which its pods' names begin with.
func warnOfPods[T maker](named bool, at *field.Path, get func(T) *corev1.PodTemplateSpec) func(obj, old T) []string {
	return func(obj, old T) []string {
		var none T
		if old != none && obj.GetGeneration() == old.GetGeneration() {
			return nil
		}
		var out []string
		if msgs := validation.IsDNS1123Label(obj.GetName()); old == none && named && len(msgs) > 0 {
			out = append(out, fmt.Sprintf("metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended: %v", msgs))
		}
		t := get(obj)
		if t == nil {
			return out
		}
		return append(out, podSpecWarnings(&t.Spec, &t.ObjectMeta, at)...)
	}
}

// integerAnnotation checks an annotation that stands for an integer field of an older API version.
func integerAnnotation(annotations map[string]string, key string) field.ErrorList {
	value, ok := annotations[key]
	if _, err := strconv.ParseInt(value, 10, 64); ok && err != nil {
		return field.ErrorList{field.Invalid(field.NewPath("metadata", "annotations").Key(key), value, "must be an integer")}
	}
	return nil
}

// canonicalIntegerAnnotation rewrites a valid integerAnnotation as kube-apiserver returns it: 7 for +07.
func canonicalIntegerAnnotation(annotations map[string]string, key string) {
	if value, ok := annotations[key]; ok {
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && integer(n) != value {
			annotations[key] = integer(n)
		}
	}
}

// keepAnnotations restores annotations that stand for fields which a write may not change.
func keepAnnotations(meta, old *metav1.ObjectMeta, keys ...string) {
	for _, key := range keys {
		if value, ok := old.Annotations[key]; ok {
			metav1.SetMetaDataAnnotation(meta, key, value)
		} else {
			delete(meta.Annotations, key)
		}
	}
}

// keepIntegerAnnotation restores an integer of the spec in a write to the status. It leaves an invalid one for changedIntegerAnnotation to reject.
func keepIntegerAnnotation(meta, old *metav1.ObjectMeta, key string) {
	if len(integerAnnotation(meta.Annotations, key)) == 0 {
		keepAnnotations(meta, old, key)
	}
}

// changedIntegerAnnotation is integerAnnotation that accepts the stored value.
func changedIntegerAnnotation(meta, old *metav1.ObjectMeta, key string) field.ErrorList {
	if meta.Annotations[key] == old.Annotations[key] {
		return nil
	}
	return integerAnnotation(meta.Annotations, key)
}

// count is a number that can't be negative, by the name of its field.
type count struct {
	name string
	n    int64
}

func counts(at *field.Path, list ...count) field.ErrorList {
	var errs field.ErrorList
	for _, c := range list {
		errs = append(errs, notNegative(c.n, at.Child(c.name))...)
	}
	return errs
}

// optional is the number of a field that may be left out.
func optional[N int32 | int64](name string, n *N) count { return count{name, int64(deref(n))} }

// atMost reports counts that are greater than another.
func atMost(limit int32, what string, at *field.Path, list ...count) field.ErrorList {
	var errs field.ErrorList
	for _, c := range list {
		if c.n > int64(limit) {
			errs = append(errs, field.Invalid(at.Child(c.name), c.n, "cannot be greater than "+what))
		}
	}
	return errs
}

// notLess reports a counter that goes back.
func notLess(now, before *int32, at *field.Path) field.ErrorList {
	if before == nil || now != nil && *now >= *before {
		return nil
	}
	return field.ErrorList{field.Invalid(at, deref(now), "cannot be decremented")}
}

func validateReplicaStatus(s *appsv1.ReplicaSetStatus, at *field.Path) field.ErrorList {
	labeled, ready, available := count{"fullyLabeledReplicas", int64(s.FullyLabeledReplicas)}, count{"readyReplicas", int64(s.ReadyReplicas)}, count{"availableReplicas", int64(s.AvailableReplicas)}
	errs := counts(at, count{"replicas", int64(s.Replicas)}, labeled, ready, available, count{"observedGeneration", s.ObservedGeneration}, optional("terminatingReplicas", s.TerminatingReplicas))
	errs = append(errs, atMost(s.Replicas, "status.replicas", at, labeled, ready, available)...)
	return append(errs, atMost(s.ReadyReplicas, "readyReplicas", at, available)...)
}

// atMostAll reports a percentage above 100.
func atMostAll(v intstr.IntOrString, at *field.Path) field.ErrorList {
	if !isPercent(v) || amount(v) <= 100 {
		return nil
	}
	return field.ErrorList{field.Invalid(at, v, "must not be greater than 100%")}
}

func numberOrPercent(v intstr.IntOrString, at *field.Path) field.ErrorList {
	if v.Type == intstr.Int {
		return notNegative(v.IntVal, at)
	}
	var errs field.ErrorList
	for _, msg := range validation.IsValidPercent(v.StrVal) {
		errs = append(errs, field.Invalid(at, v, msg))
	}
	return errs
}

func isPercent(v intstr.IntOrString) bool {
	return v.Type == intstr.String && len(validation.IsValidPercent(v.StrVal)) == 0
}

// amount is the number of an int-or-percentage without its unit.
func amount(v intstr.IntOrString) int {
	if !isPercent(v) {
		return v.IntValue()
	}
	n, _ := strconv.Atoi(strings.TrimSuffix(v.StrVal, "%"))
	return n
}
