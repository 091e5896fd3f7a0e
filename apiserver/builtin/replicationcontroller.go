package builtin

import (
	"maps"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func replicationControllers() behaviour[*corev1.ReplicationController] {
	template := func(r *corev1.ReplicationController) containers {
		if r.Spec.Template == nil {
			return nil
		}
		return r.Spec.Template.Spec.Containers
	}
	columns := templateColumns(func(r *corev1.ReplicationController) (*metav1.LabelSelector, containers) { return nil, template(r) })[:2]
	return behaviour[*corev1.ReplicationController]{
		defaults: defaultReplicationController,
		name:     longName,
		prepare: func(r, _ *corev1.ReplicationController) {
			if r.Spec.Template != nil {
				dropUnserved(&r.Spec.Template.Spec)
			}
		},
		validate: validateReplicationController,
		validateStatus: func(r, _ *corev1.ReplicationController) field.ErrorList {
			s := &r.Status
			return validateReplicaStatus(&appsv1.ReplicaSetStatus{Replicas: s.Replicas, FullyLabeledReplicas: s.FullyLabeledReplicas, ReadyReplicas: s.ReadyReplicas,
				AvailableReplicas: s.AvailableReplicas, ObservedGeneration: s.ObservedGeneration}, field.NewPath("status"))
		},
		warnings: warnOfPods(true, field.NewPath("spec", "template"), func(r *corev1.ReplicationController) *corev1.PodTemplateSpec { return r.Spec.Template }),
		status:   true,
		scale: scaleOf(
			func(r *corev1.ReplicationController) (*int32, int32, *metav1.LabelSelector) {
				return r.Spec.Replicas, r.Status.Replicas, &metav1.LabelSelector{MatchLabels: r.Spec.Selector}
			},
			func(r *corev1.ReplicationController) **int32 { return &r.Spec.Replicas }),
		orphanByDefault: true,
		fields: map[string]func(*corev1.ReplicationController) string{
			"status.replicas": func(r *corev1.ReplicationController) string { return strconv.Itoa(int(r.Status.Replicas)) },
		},
		columns: append(append([]kind.Column{
			nameColumn(),
			number("Desired", "Pods wanted", func(r *corev1.ReplicationController, _ time.Time) any { return int64(deref(r.Spec.Replicas)) }),
			number("Current", "Pods that exist", func(r *corev1.ReplicationController, _ time.Time) any { return int64(r.Status.Replicas) }),
			number("Ready", "Pods that are ready", func(r *corev1.ReplicationController, _ time.Time) any { return int64(r.Status.ReadyReplicas) }),
			ageColumn(),
		}, columns...), wide("Selector", "Which pods belong to it", func(r *corev1.ReplicationController, _ time.Time) any {
			return labels.FormatLabels(r.Spec.Selector)
		})),
	}
}

func defaultReplicationController(r *corev1.ReplicationController) {
	setPtr(&r.Spec.Replicas, 1)
	if r.Spec.Template == nil {
		return
	}
	if l := r.Spec.Template.Labels; l != nil {
		if len(r.Spec.Selector) == 0 {
			r.Spec.Selector = maps.Clone(l)
		}
		if len(r.Labels) == 0 {
			r.Labels = maps.Clone(l)
		}
	}
	defaultPodSpec(&r.Spec.Template.Spec)
}

func validateReplicationController(r, old *corev1.ReplicationController) field.ErrorList {
	at, s := field.NewPath("spec"), &r.Spec
	var errs field.ErrorList
	if len(s.Selector) == 0 {
		errs = append(errs, field.Required(at.Child("selector"), ""))
	}
	if here := at.Child("template"); s.Template == nil {
		errs = append(errs, field.Required(here, ""))
	} else {
		if !labels.SelectorFromValidatedSet(s.Selector).Matches(labels.Set(s.Template.Labels)) {
			errs = append(errs, field.Invalid(here.Child("metadata", "labels"), s.Template.Labels, "`selector` does not match template `labels`"))
		}
		errs = append(errs, validatePodsOf("ReplicationController", s.Template, here)...)
	}
	if old != nil {
		errs = append(errs, validateNonConvertible(r, old)...)
	}
	return append(errs, counts(at, optional("replicas", s.Replicas), count{"minReadySeconds", int64(s.MinReadySeconds)})...)
}

const textNonConvertible = "unknown non-convertible field"

// validateNonConvertible protects the fields that, by the stored annotations, were lost in a conversion from a ReplicaSet.
func validateNonConvertible(r, old *corev1.ReplicationController) (errs field.ErrorList) {
	for key, value := range sorted(old.Annotations) {
		switch prefix, name, ok := strings.Cut(key, "/"); {
		case !ok || !strings.HasPrefix(prefix, corev1.NonConvertibleAnnotationPrefix):
		case !strings.Contains(name, "selector"):
			errs = append(errs, &field.Error{Type: field.ErrorTypeNotFound, Field: name, BadValue: value, Detail: textNonConvertible})
		case !same(r.Spec.Selector, old.Spec.Selector):
			errs = append(errs, field.Invalid(field.NewPath("spec", "selector"), r.Spec.Selector, "cannot update non-convertible selector"))
		}
	}
	return errs
}

func podTemplates() behaviour[*corev1.PodTemplate] {
	columns := templateColumns(func(p *corev1.PodTemplate) (*metav1.LabelSelector, containers) {
		return nil, p.Template.Spec.Containers
	})[:2]
	for i := range columns {
		columns[i].Priority = 0
	}
	return behaviour[*corev1.PodTemplate]{
		defaults:   func(p *corev1.PodTemplate) { defaultPodSpec(&p.Template.Spec) },
		generation: kind.GenerationAlways,
		validate: func(p, _ *corev1.PodTemplate) field.ErrorList {
			return validatePodTemplate(&p.Template, field.NewPath("template"))
		},
		prepare:  func(p, _ *corev1.PodTemplate) { dropUnserved(&p.Template.Spec) },
		warnings: warnOfPods(false, field.NewPath("template"), func(p *corev1.PodTemplate) *corev1.PodTemplateSpec { return &p.Template }),
		columns: append(append([]kind.Column{nameColumn()}, columns...), column("Pod Labels", "Labels of pods made from it", func(p *corev1.PodTemplate, _ time.Time) any {
			return labels.FormatLabels(p.Template.Labels)
		})),
	}
}
