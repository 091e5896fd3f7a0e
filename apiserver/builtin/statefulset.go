package builtin

import (
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func statefulSets() behaviour[*appsv1.StatefulSet] {
	return behaviour[*appsv1.StatefulSet]{
		defaults:       defaultStatefulSet,
		name:           dnsLabel, // it begins the host names of its pods
		prepare:        func(s, _ *appsv1.StatefulSet) { dropUnserved(&s.Spec.Template.Spec) },
		validate:       validateStatefulSet,
		validateStatus: validateStatefulSetStatus,
		warnings:       statefulSetWarnings,
		status:         true,
		scale: scaleOf(
			func(s *appsv1.StatefulSet) (*int32, int32, *metav1.LabelSelector) {
				return s.Spec.Replicas, s.Status.Replicas, s.Spec.Selector
			},
			func(s *appsv1.StatefulSet) **int32 { return &s.Spec.Replicas }),
		columns: append([]kind.Column{
			nameColumn(),
			column("Ready", "Ready pods of those wanted", func(s *appsv1.StatefulSet, _ time.Time) any {
				return ratio(s.Status.ReadyReplicas, deref(s.Spec.Replicas))
			}),
			ageColumn(),
		}, templateColumns(func(s *appsv1.StatefulSet) (*metav1.LabelSelector, containers) {
			return s.Spec.Selector, s.Spec.Template.Spec.Containers
		})[:2]...), // no selector, as upstream
	}
}

func defaultStatefulSet(s *appsv1.StatefulSet) {
	spec := &s.Spec
	set(&spec.PodManagementPolicy, appsv1.OrderedReadyPodManagement)
	if spec.UpdateStrategy.Type == "" {
		spec.UpdateStrategy.Type = appsv1.RollingUpdateStatefulSetStrategyType
		setPtr(&spec.UpdateStrategy.RollingUpdate, appsv1.RollingUpdateStatefulSetStrategy{})
	}
	if r := spec.UpdateStrategy.RollingUpdate; r != nil {
		setPtr(&r.Partition, 0)
		if spec.UpdateStrategy.Type == appsv1.RollingUpdateStatefulSetStrategyType {
			setPtr(&r.MaxUnavailable, intstr.FromInt32(1))
		}
	}
	setPtr(&spec.PersistentVolumeClaimRetentionPolicy, appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{})
	set(&spec.PersistentVolumeClaimRetentionPolicy.WhenDeleted, appsv1.RetainPersistentVolumeClaimRetentionPolicyType)
	set(&spec.PersistentVolumeClaimRetentionPolicy.WhenScaled, appsv1.RetainPersistentVolumeClaimRetentionPolicyType)
	setPtr(&spec.Replicas, 1)
	setPtr(&spec.RevisionHistoryLimit, 10)
	for i := range spec.VolumeClaimTemplates {
		claim := &spec.VolumeClaimTemplates[i]
		claim.APIVersion, claim.Kind = "v1", "PersistentVolumeClaim"
		defaultClaim(claim)
	}
	defaultPodSpec(&spec.Template.Spec)
}

func validateStatefulSet(s, old *appsv1.StatefulSet) field.ErrorList {
	at, spec := field.NewPath("spec"), &s.Spec
	errs := stringOneOf(spec.PodManagementPolicy, at.Child("podManagementPolicy"), appsv1.OrderedReadyPodManagement, appsv1.ParallelPodManagement)
	errs = append(errs, validateStatefulSetRollout(&spec.UpdateStrategy, at.Child("updateStrategy"))...)
	if p := spec.PersistentVolumeClaimRetentionPolicy; p != nil {
		here := at.Child("persistentVolumeClaimRetentionPolicy")
		policies := []appsv1.PersistentVolumeClaimRetentionPolicyType{appsv1.RetainPersistentVolumeClaimRetentionPolicyType, appsv1.DeletePersistentVolumeClaimRetentionPolicyType}
		errs = append(errs, supported(p.WhenDeleted, here.Child("whenDeleted"), policies...)...)
		errs = append(errs, supported(p.WhenScaled, here.Child("whenScaled"), policies...)...)
	}
	for i := range spec.VolumeClaimTemplates {
		if old == nil {
			errs = append(errs, validateClaimSpec(&spec.VolumeClaimTemplates[i].Spec, at.Child("volumeClaimTemplates").Index(i).Child("spec"))...)
		}
	}
	errs = append(errs, counts(at, optional("replicas", spec.Replicas), count{"minReadySeconds", int64(spec.MinReadySeconds)})...)
	if spec.Ordinals != nil {
		errs = append(errs, notNegative(spec.Ordinals.Start, at.Child("ordinals.start"))...)
	}
	if old == nil {
		errs = append(errs, mayName(spec.ServiceName, at.Child("serviceName"), dnsLabel)...)
	}
	errs = append(errs, validateSelectorOf("statefulset", spec.Selector, at.Child("selector"))...)
	if _, err := metav1.LabelSelectorAsSelector(spec.Selector); err != nil {
		errs = append(errs, field.Invalid(at.Child("selector"), spec.Selector, ""))
	} else {
		t, here := withClaims(spec), at.Child("template")
		errs = append(errs, selected(spec.Selector, t, here)...)
		errs = append(errs, validatePodTemplate(t, here)...)
	}
	errs = append(errs, endless("StatefulSet", &spec.Template.Spec, at.Child("template", "spec"))...)
	if old == nil {
		return errs
	}
	errs = append(errs, immutable(spec.Selector, old.Spec.Selector, at.Child("selector"))...)
	errs = append(errs, immutable(untyped(spec.VolumeClaimTemplates), untyped(old.Spec.VolumeClaimTemplates), at.Child("volumeClaimTemplates"))...)
	errs = append(errs, immutable(spec.ServiceName, old.Spec.ServiceName, at.Child("serviceName"))...)
	return append(errs, immutable(spec.PodManagementPolicy, old.Spec.PodManagementPolicy, at.Child("podManagementPolicy"))...)
}

// withClaims is the template as the controller uses it: with a volume for each claim, and names that it sets itself.
func withClaims(spec *appsv1.StatefulSetSpec) *corev1.PodTemplateSpec {
	if len(spec.VolumeClaimTemplates) == 0 && spec.Template.Spec.Subdomain == "" && spec.Template.Spec.Hostname == "" {
		return &spec.Template
	}
	t := spec.Template.DeepCopy()
	t.Spec.Subdomain, t.Spec.Hostname = "", ""
	claimed := make(map[string]bool, len(spec.VolumeClaimTemplates))
	var volumes []corev1.Volume
	for i := range spec.VolumeClaimTemplates {
		name := spec.VolumeClaimTemplates[i].Name
		if claimed[name] {
			continue
		}
		claimed[name] = true
		volumes = append(volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name},
		}})
	}
	for _, v := range t.Spec.Volumes {
		if !claimed[v.Name] {
			volumes = append(volumes, v)
		}
	}
	t.Spec.Volumes = volumes
	return t
}

func validateStatefulSetRollout(u *appsv1.StatefulSetUpdateStrategy, at *field.Path) field.ErrorList {
	here, r := at.Child("rollingUpdate"), u.RollingUpdate
	switch u.Type {
	case "":
		return field.ErrorList{field.Required(at, "")}
	case appsv1.OnDeleteStatefulSetStrategyType:
		if r != nil {
			return field.ErrorList{field.Invalid(here, gonames.Of(r), "only allowed for updateStrategy 'RollingUpdate'")}
		}
		return nil
	case appsv1.RollingUpdateStatefulSetStrategyType:
		if r == nil {
			return nil
		}
		errs := notNegative(deref(r.Partition), here.Child("partition"))
		if m, unavailable := r.MaxUnavailable, here.Child("maxUnavailable"); m != nil {
			errs = append(errs, numberOrPercent(*m, unavailable)...)
			if amount(*m) == 0 {
				errs = append(errs, field.Invalid(unavailable, *m, "cannot be 0"))
			}
			errs = append(errs, atMostAll(*m, unavailable)...)
		}
		return errs
	}
	return field.ErrorList{field.Invalid(at, gonames.Of(u), "must be 'RollingUpdate' or 'OnDelete'")}
}

func validateStatefulSetStatus(set, old *appsv1.StatefulSet) field.ErrorList {
	at, s := field.NewPath("status"), &set.Status
	ready, current, updated, available := count{"readyReplicas", int64(s.ReadyReplicas)}, count{"currentReplicas", int64(s.CurrentReplicas)}, count{"updatedReplicas", int64(s.UpdatedReplicas)}, count{"availableReplicas", int64(s.AvailableReplicas)}
	errs := counts(at, count{"replicas", int64(s.Replicas)}, ready, current, updated, available, count{"observedGeneration", s.ObservedGeneration}, optional("collisionCount", s.CollisionCount))
	errs = append(errs, atMost(s.Replicas, "status.replicas", at, ready, current, updated, available)...)
	errs = append(errs, atMost(s.ReadyReplicas, "status.readyReplicas", at, available)...)
	return append(errs, notLess(s.CollisionCount, old.Status.CollisionCount, at.Child("collisionCount"))...)
}

// statefulSetWarnings are about the pods, and the claims that are made with them.
func statefulSetWarnings(s, old *appsv1.StatefulSet) []string {
	out := warnOfPods(false, field.NewPath("spec", "template"), func(s *appsv1.StatefulSet) *corev1.PodTemplateSpec { return &s.Spec.Template })(s, old)
	for i := range s.Spec.VolumeClaimTemplates {
		at := field.NewPath("spec", "volumeClaimTemplates").Index(i)
		if old != nil {
			at = at.Child("Spec") // as upstream writes it
		}
		out = append(out, claimSpecWarnings(&s.Spec.VolumeClaimTemplates[i].Spec, at)...)
	}
	if deref(s.Spec.RevisionHistoryLimit) < 0 {
		out = append(out, "spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended")
	}
	return out
}

// untyped are claims without their kinds, which are always the same and are not compared.
func untyped(claims []corev1.PersistentVolumeClaim) []corev1.PersistentVolumeClaim {
	out := slices.Clone(claims)
	for i := range out {
		out[i].TypeMeta = metav1.TypeMeta{}
	}
	return out
}
