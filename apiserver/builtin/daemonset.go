package builtin

import (
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func daemonSets() behaviour[*appsv1.DaemonSet] {
	status := func(name, description string, get func(*appsv1.DaemonSetStatus) int32) kind.Column {
		return number(name, description, func(d *appsv1.DaemonSet, _ time.Time) any { return int64(get(&d.Status)) })
	}
	return behaviour[*appsv1.DaemonSet]{
		defaults: defaultDaemonSet,
		prepare:  prepareDaemonSet,
		validate: validateDaemonSet,
		prepareStatus: func(d, old *appsv1.DaemonSet) { // kube-apiserver keeps this annotation in the spec
			keepIntegerAnnotation(&d.ObjectMeta, &old.ObjectMeta, appsv1.DeprecatedTemplateGeneration)
		},
		validateStatus: validateDaemonSetStatus,
		warnings:       daemonSetWarnings,
		status:         true,
		columns: append([]kind.Column{
			nameColumn(),
			status("Desired", "Nodes that should run its pod", func(s *appsv1.DaemonSetStatus) int32 { return s.DesiredNumberScheduled }),
			status("Current", "Nodes that run its pod and should", func(s *appsv1.DaemonSetStatus) int32 { return s.CurrentNumberScheduled }),
			status("Ready", "Nodes on which it is ready", func(s *appsv1.DaemonSetStatus) int32 { return s.NumberReady }),
			status("Up-to-date", "Nodes that run the current template", func(s *appsv1.DaemonSetStatus) int32 { return s.UpdatedNumberScheduled }),
			status("Available", "Nodes on which it has been ready for minReadySeconds", func(s *appsv1.DaemonSetStatus) int32 { return s.NumberAvailable }),
			column("Node Selector", "Labels of the nodes that should run it", func(d *appsv1.DaemonSet, _ time.Time) any {
				return labels.FormatLabels(d.Spec.Template.Spec.NodeSelector)
			}),
			ageColumn(),
		}, templateColumns(func(d *appsv1.DaemonSet) (*metav1.LabelSelector, containers) {
			return d.Spec.Selector, d.Spec.Template.Spec.Containers
		})...),
	}
}

func defaultDaemonSet(d *appsv1.DaemonSet) {
	u := &d.Spec.UpdateStrategy
	set(&u.Type, appsv1.RollingUpdateDaemonSetStrategyType)
	if u.Type == appsv1.RollingUpdateDaemonSetStrategyType {
		setPtr(&u.RollingUpdate, appsv1.RollingUpdateDaemonSet{})
		setPtr(&u.RollingUpdate.MaxUnavailable, intstr.FromInt32(1))
	}
	if r := u.RollingUpdate; r != nil {
		setPtr(&r.MaxUnavailable, intstr.FromInt32(0))
		setPtr(&r.MaxSurge, intstr.FromInt32(0))
	}
	setPtr(&d.Spec.RevisionHistoryLimit, 10)
	defaultPodSpec(&d.Spec.Template.Spec)
	if d.Annotations == nil {
		d.Annotations = make(map[string]string, 1)
	}
	if _, ok := d.Annotations[appsv1.DeprecatedTemplateGeneration]; !ok {
		d.Annotations[appsv1.DeprecatedTemplateGeneration] = "0" // until it is prepared
	}
	canonicalIntegerAnnotation(d.Annotations, appsv1.DeprecatedTemplateGeneration)
}

// prepareDaemonSet counts templates in the annotation that the field of older API versions has become.
func prepareDaemonSet(d, old *appsv1.DaemonSet) {
	dropUnserved(&d.Spec.Template.Spec)
	if len(integerAnnotation(d.Annotations, appsv1.DeprecatedTemplateGeneration)) > 0 {
		return // Validation rejects it.
	}
	generation := max(templateGeneration(d), 1)
	if old != nil {
		generation = templateGeneration(old)
		if !same(d.Spec.Template, old.Spec.Template) {
			generation++
		}
	}
	d.Annotations[appsv1.DeprecatedTemplateGeneration] = integer(generation)
}

func templateGeneration(d *appsv1.DaemonSet) int64 {
	n, _ := strconv.ParseInt(d.Annotations[appsv1.DeprecatedTemplateGeneration], 10, 64)
	return n
}

func validateDaemonSet(d, old *appsv1.DaemonSet) field.ErrorList {
	at, s := field.NewPath("spec"), &d.Spec
	errs := integerAnnotation(d.Annotations, appsv1.DeprecatedTemplateGeneration)
	if old != nil {
		errs = append(errs, immutable(s.Selector, old.Spec.Selector, at.Child("selector"))...)
	}
	errs = append(errs, wellFormed(s.Selector, at.Child("selector"))...)
	errs = append(errs, selected(s.Selector, &s.Template, at.Child("template"))...)
	errs = append(errs, notEmpty("daemonset", s.Selector, at.Child("selector"))...)
	errs = append(errs, validatePodsOf("DaemonSet", &s.Template, at.Child("template"))...)
	errs = append(errs, counts(at, count{"minReadySeconds", int64(s.MinReadySeconds)})...)
	errs = append(errs, validateDaemonSetRollout(&s.UpdateStrategy, at.Child("updateStrategy"))...)
	return append(errs, counts(at, optional("revisionHistoryLimit", s.RevisionHistoryLimit))...)
}

func validateDaemonSetRollout(u *appsv1.DaemonSetUpdateStrategy, at *field.Path) field.ErrorList {
	switch u.Type {
	case appsv1.OnDeleteDaemonSetStrategyType:
		return nil
	case appsv1.RollingUpdateDaemonSetStrategyType:
	default:
		return field.ErrorList{field.NotSupported(at, gonames.Of(u), []appsv1.DaemonSetUpdateStrategyType{appsv1.RollingUpdateDaemonSetStrategyType, appsv1.OnDeleteDaemonSetStrategyType})}
	}
	unavailable, surge := deref(u.RollingUpdate.MaxUnavailable), deref(u.RollingUpdate.MaxSurge) // defaulted
	here, surgeAt := at.Child("rollingUpdate", "maxUnavailable"), at.Child("rollingUpdate", "maxSurge")
	errs := numberOrPercent(unavailable, here)
	errs = append(errs, numberOrPercent(surge, surgeAt)...)
	errs = append(errs, atMostAll(unavailable, here)...)
	errs = append(errs, atMostAll(surge, surgeAt)...)
	switch {
	case amount(unavailable) != 0 && amount(surge) != 0:
		errs = append(errs, field.Invalid(surgeAt, surge, "may not be set when maxUnavailable is non-zero"))
	case amount(unavailable) == 0 && amount(surge) == 0:
		errs = append(errs, field.Required(here, "cannot be 0 when maxSurge is 0"))
	}
	return errs
}

func validateDaemonSetStatus(d, old *appsv1.DaemonSet) field.ErrorList {
	at, s := field.NewPath("status"), &d.Status
	errs := counts(at, count{"currentNumberScheduled", int64(s.CurrentNumberScheduled)}, count{"numberMisscheduled", int64(s.NumberMisscheduled)},
		count{"desiredNumberScheduled", int64(s.DesiredNumberScheduled)}, count{"numberReady", int64(s.NumberReady)}, count{"observedGeneration", s.ObservedGeneration},
		count{"updatedNumberScheduled", int64(s.UpdatedNumberScheduled)}, count{"numberAvailable", int64(s.NumberAvailable)},
		count{"numberUnavailable", int64(s.NumberUnavailable)}, optional("collisionCount", s.CollisionCount))
	errs = append(errs, changedIntegerAnnotation(&d.ObjectMeta, &old.ObjectMeta, appsv1.DeprecatedTemplateGeneration)...)
	return append(errs, notLess(s.CollisionCount, old.Status.CollisionCount, at.Child("collisionCount"))...)
}

func daemonSetWarnings(d, old *appsv1.DaemonSet) []string {
	if old != nil && templateGeneration(d) == templateGeneration(old) {
		return nil
	}
	return podSpecWarnings(&d.Spec.Template.Spec, &d.Spec.Template.ObjectMeta, field.NewPath("spec", "template"))
}
