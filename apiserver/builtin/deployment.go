package builtin

import (
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func deployments() behaviour[*appsv1.Deployment] {
	return behaviour[*appsv1.Deployment]{
		defaults: defaultDeployment,
		prepare:  prepareDeployment,
		validate: validateDeployment,
		prepareStatus: func(d, old *appsv1.Deployment) {
			keepIntegerAnnotation(&d.ObjectMeta, &old.ObjectMeta, appsv1.DeprecatedRollbackTo)
		},
		validateStatus: validateDeploymentStatus,
		warnings:       warnOfPods(true, field.NewPath("spec", "template"), func(d *appsv1.Deployment) *corev1.PodTemplateSpec { return &d.Spec.Template }),
		status:         true,
		scale: scaleOf(
			func(d *appsv1.Deployment) (*int32, int32, *metav1.LabelSelector) {
				return d.Spec.Replicas, d.Status.Replicas, d.Spec.Selector
			},
			func(d *appsv1.Deployment) **int32 { return &d.Spec.Replicas }),
		columns: append([]kind.Column{
			nameColumn(),
			column("Ready", "Ready pods of those wanted", func(d *appsv1.Deployment, _ time.Time) any {
				return ratio(d.Status.ReadyReplicas, deref(d.Spec.Replicas))
			}),
			column("Up-to-date", "Pods of the current template", func(d *appsv1.Deployment, _ time.Time) any { return int64(d.Status.UpdatedReplicas) }),
			column("Available", "Pods ready for at least minReadySeconds", func(d *appsv1.Deployment, _ time.Time) any { return int64(d.Status.AvailableReplicas) }),
			ageColumn(),
		}, templateColumns(func(d *appsv1.Deployment) (*metav1.LabelSelector, containers) {
			return d.Spec.Selector, d.Spec.Template.Spec.Containers
		})...),
	}
}

func defaultDeployment(d *appsv1.Deployment) {
	s := &d.Spec
	setPtr(&s.Replicas, 1)
	setPtr(&s.RevisionHistoryLimit, 10)
	setPtr(&s.ProgressDeadlineSeconds, 600)
	set(&s.Strategy.Type, appsv1.RollingUpdateDeploymentStrategyType)
	if s.Strategy.Type == appsv1.RollingUpdateDeploymentStrategyType {
		setPtr(&s.Strategy.RollingUpdate, appsv1.RollingUpdateDeployment{})
		setPtr(&s.Strategy.RollingUpdate.MaxUnavailable, intstr.FromString("25%"))
		setPtr(&s.Strategy.RollingUpdate.MaxSurge, intstr.FromString("25%"))
	} else if r := s.Strategy.RollingUpdate; r != nil {
		setPtr(&r.MaxUnavailable, intstr.FromInt32(0))
		setPtr(&r.MaxSurge, intstr.FromInt32(0))
	}
	defaultPodSpec(&s.Template.Spec)
	if to, ok := d.Annotations[appsv1.DeprecatedRollbackTo]; ok && to == "" {
		delete(d.Annotations, appsv1.DeprecatedRollbackTo)
	}
	canonicalIntegerAnnotation(d.Annotations, appsv1.DeprecatedRollbackTo)
}

// prepareDeployment counts changes of annotations too: they go on to the replica sets.
func prepareDeployment(d, old *appsv1.Deployment) {
	dropUnserved(&d.Spec.Template.Spec)
	if old != nil && !same(d.Annotations, old.Annotations) {
		d.Generation = old.Generation + 1
	}
}

func validateDeployment(d, old *appsv1.Deployment) field.ErrorList {
	at, s := field.NewPath("spec"), &d.Spec
	errs := counts(at, optional("replicas", s.Replicas))
	if to := d.Annotations[appsv1.DeprecatedRollbackTo]; to != "" {
		revision, _ := strconv.ParseInt(to, 10, 64)
		errs = append(errs, notNegative(revision, at.Child("rollback", "version"))...)
		errs = append(errs, integerAnnotation(d.Annotations, appsv1.DeprecatedRollbackTo)...)
	}
	errs = append(errs, validateSelected("deployment", s.Selector, &s.Template, at)...)
	errs = append(errs, validateRollout(&s.Strategy, at.Child("strategy"))...)
	errs = append(errs, counts(at, count{"minReadySeconds", int64(s.MinReadySeconds)}, optional("revisionHistoryLimit", s.RevisionHistoryLimit), optional("progressDeadlineSeconds", s.ProgressDeadlineSeconds))...)
	if p := s.ProgressDeadlineSeconds; p != nil && *p <= s.MinReadySeconds {
		errs = append(errs, field.Invalid(at.Child("progressDeadlineSeconds"), *p, "must be greater than minReadySeconds"))
	}
	if old != nil {
		errs = append(errs, immutable(s.Selector, old.Spec.Selector, at.Child("selector"))...)
	}
	return errs
}

func validateDeploymentStatus(d, old *appsv1.Deployment) field.ErrorList {
	at, s := field.NewPath("status"), &d.Status
	updated, ready, available := count{"updatedReplicas", int64(s.UpdatedReplicas)}, count{"readyReplicas", int64(s.ReadyReplicas)}, count{"availableReplicas", int64(s.AvailableReplicas)}
	errs := counts(at, count{"observedGeneration", s.ObservedGeneration}, count{"replicas", int64(s.Replicas)}, updated, ready, available,
		count{"unavailableReplicas", int64(s.UnavailableReplicas)}, optional("terminatingReplicas", s.TerminatingReplicas), optional("collisionCount", s.CollisionCount))
	errs = append(errs, atMost(s.Replicas, "status.replicas", at, updated, ready, available)...)
	errs = append(errs, atMost(s.ReadyReplicas, "readyReplicas", at, available)...)
	errs = append(errs, changedIntegerAnnotation(&d.ObjectMeta, &old.ObjectMeta, appsv1.DeprecatedRollbackTo)...)
	return append(errs, notLess(s.CollisionCount, old.Status.CollisionCount, at.Child("collisionCount"))...)
}

func validateRollout(s *appsv1.DeploymentStrategy, at *field.Path) field.ErrorList {
	here := at.Child("rollingUpdate")
	switch {
	case s.Type == appsv1.RecreateDeploymentStrategyType && s.RollingUpdate != nil:
		return field.ErrorList{field.Forbidden(here, "may not be specified when strategy `type` is 'Recreate'")}
	case s.Type == appsv1.RecreateDeploymentStrategyType:
		return nil
	case s.Type != appsv1.RollingUpdateDeploymentStrategyType:
		return field.ErrorList{field.NotSupported(at, gonames.Of(s), []appsv1.DeploymentStrategyType{appsv1.RecreateDeploymentStrategyType, appsv1.RollingUpdateDeploymentStrategyType})}
	}
	unavailable, surge := deref(s.RollingUpdate.MaxUnavailable), deref(s.RollingUpdate.MaxSurge) // defaulted
	errs := numberOrPercent(unavailable, here.Child("maxUnavailable"))
	errs = append(errs, numberOrPercent(surge, here.Child("maxSurge"))...)
	if amount(unavailable) == 0 && amount(surge) == 0 {
		errs = append(errs, field.Invalid(here.Child("maxUnavailable"), unavailable, "may not be 0 when `maxSurge` is 0"))
	}
	return append(errs, atMostAll(unavailable, here.Child("maxUnavailable"))...)
}

// scaleOf makes the scale subresource from where a kind keeps its replicas.
func scaleOf[T kind.Instance](read func(T) (want *int32, have int32, selector *metav1.LabelSelector), want func(T) **int32) *kind.Scale {
	return &kind.Scale{
		Get: func(obj kind.Instance) autoscalingv1.Scale {
			spec, status, selector := read(obj.(T))
			if spec == nil { // a fixture has no defaults
				spec = new(int32(1))
			}
			return autoscalingv1.Scale{
				Spec:   autoscalingv1.ScaleSpec{Replicas: *spec},
				Status: autoscalingv1.ScaleStatus{Replicas: status, Selector: selectorText(selector)},
			}
		},
		Set: func(obj kind.Instance, replicas int32) { *want(obj.(T)) = &replicas },
	}
}
