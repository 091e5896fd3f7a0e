package builtin

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Annotations of pods that mean something to the server. Source: Kubernetes documentation, Well-Known Labels, Annotations and Taints.
const (
	tolerationsAnnotation  = "scheduler.alpha.kubernetes.io/tolerations"
	deletionCostAnnotation = "controller.kubernetes.io/pod-deletion-cost"
	seccompPod             = "seccomp.security.alpha.kubernetes.io/pod"
	seccompContainer       = "container.seccomp.security.alpha.kubernetes.io/"
	appArmorContainer      = "container.apparmor.security.beta.kubernetes.io/"
)

func validateAnnotations(a map[string]string, at *field.Path) field.ErrorList {
	return apivalidation.ValidateAnnotations(a, at)
}

// validateTemplateMeta checks the metadata that objects made from a template get: labels and annotations.
func validateTemplateMeta(m *metav1.ObjectMeta, at *field.Path) field.ErrorList {
	errs := validateAnnotations(m.Annotations, at.Child("annotations"))
	errs = append(errs, metav1validation.ValidateLabels(m.Labels, at.Child("labels"))...)
	for _, no := range []struct {
		name  string
		given bool
	}{
		{"name", m.Name != ""}, {"generateName", m.GenerateName != ""}, {"namespace", m.Namespace != ""}, {"selfLink", m.SelfLink != ""}, {"uID", m.UID != ""},
		{"resourceVersion", m.ResourceVersion != ""}, {"generation", m.Generation != 0}, {"creationTimestamp", !m.CreationTimestamp.IsZero()},
		{"deletionTimestamp", m.DeletionTimestamp != nil}, {"deletionGracePeriodSeconds", m.DeletionGracePeriodSeconds != nil},
		{"ownerReferences", m.OwnerReferences != nil}, {"finalizers", m.Finalizers != nil}, {"managedFields", m.ManagedFields != nil},
	} {
		if no.given {
			errs = append(errs, field.Forbidden(at.Child(no.name), "cannot be set"))
		}
	}
	return errs
}

// validatePodAnnotations checks those of a pod or template.
func validatePodAnnotations(a map[string]string, s *corev1.PodSpec, at *field.Path) field.ErrorList {
	if len(a) == 0 {
		return nil
	}
	var errs field.ErrorList
	if value, ok := a[corev1.MirrorPodAnnotationKey]; ok && s.NodeName == "" {
		errs = append(errs, field.Invalid(at.Key(corev1.MirrorPodAnnotationKey), value, "must set spec.nodeName if mirror pod annotation is set"))
	}
	var tolerations []corev1.Toleration
	if bad := decodeAnnotation(a, tolerationsAnnotation, &tolerations, at); len(bad) > 0 {
		errs = append(errs, bad...)
	} else {
		errs = append(errs, validateTolerations(tolerations, at.Child(tolerationsAnnotation))...)
	}
	if cost, ok := a[deletionCostAnnotation]; ok && !canonicalCost(cost) {
		errs = append(errs, field.Invalid(at.Key(deletionCostAnnotation), cost, "must be a 32bit integer"))
	}
	if profile, ok := a[seccompPod]; ok {
		errs = append(errs, seccompName(profile, at.Child(seccompPod))...)
	}
	for key, profile := range sorted(a) {
		if strings.HasPrefix(key, seccompContainer) {
			errs = append(errs, seccompName(profile, at.Child(key))...)
		}
	}
	for key, profile := range sorted(a) {
		name, ok := strings.CutPrefix(key, appArmorContainer)
		if !ok {
			continue
		}
		if !hasContainer(s, name) {
			errs = append(errs, field.Invalid(at.Key(key), name, "container not found"))
		}
		if profile != "" && profile != "runtime/default" && profile != "unconfined" && !strings.HasPrefix(profile, "localhost/") {
			errs = append(errs, field.Invalid(at.Key(key), profile, fmt.Sprintf("invalid AppArmor profile name: %q", profile)))
		}
	}
	return errs
}

// validateOwnAnnotations checks those of a pod; old is nil on create. A Binding can store an invalid deletion cost, which blocks no update.
func validateOwnAnnotations(p, old *corev1.Pod) field.ErrorList {
	at := field.NewPath("metadata", "annotations")
	errs := validatePodAnnotations(p.Annotations, &p.Spec, at)
	if old == nil {
		return errs
	}
	if cost, ok := old.Annotations[deletionCostAnnotation]; !ok || canonicalCost(cost) {
		return errs
	}
	return slices.DeleteFunc(errs, func(e *field.Error) bool { return e.Field == at.Key(deletionCostAnnotation).String() })
}

// dropInitContainerAnnotations removes the annotations that described init containers before Kubernetes 1.8.
func dropInitContainerAnnotations(m *metav1.ObjectMeta) {
	for _, key := range []string{
		"pod.alpha.kubernetes.io/init-containers", "pod.alpha.kubernetes.io/init-container-statuses",
		"pod.beta.kubernetes.io/init-containers", "pod.beta.kubernetes.io/init-container-statuses",
	} {
		if _, ok := m.Annotations[key]; ok {
			m.Annotations = maps.Clone(m.Annotations) // the stored object may share the map
			delete(m.Annotations, key)
		}
	}
}

// canonicalCost rejects a plus sign, and leading zeros in a positive number.
func canonicalCost(text string) bool {
	n, err := strconv.ParseInt(text, 10, 32)
	return err == nil && (text[0] == '-' || strconv.FormatInt(n, 10) == text)
}

// decodeAnnotation decodes an annotation that kube-apiserver reads into an internal type, which its errors name.
func decodeAnnotation(annotations map[string]string, key string, into any, at *field.Path) field.ErrorList {
	if annotations[key] == "" {
		return nil
	}
	if err := unmarshalEmbedded(annotations[key], into); err != nil {
		if wrong := (*json.UnmarshalTypeError)(nil); errors.As(err, &wrong) && wrong.Field != "" {
			wrong.Field = strings.ToUpper(wrong.Field[:1]) + wrong.Field[1:] // that type has no JSON tags
		}
		return field.ErrorList{field.Invalid(at, key, strings.ReplaceAll(err.Error(), "v1.T", "core.T"))}
	}
	return nil
}

func seccompName(profile string, at *field.Path) field.ErrorList {
	if name, ok := strings.CutPrefix(profile, "localhost/"); ok {
		return below(name, at)
	}
	if profile == "runtime/default" || profile == "docker/default" || profile == "unconfined" {
		return nil
	}
	return field.ErrorList{field.Invalid(at, profile, "must be a valid seccomp profile")}
}

// profilesMatch checks that fields say the same as the annotations which they have replaced, where both are there.
func profilesMatch(a map[string]string, s *corev1.PodSpec, at *field.Path) field.ErrorList {
	if len(a) == 0 {
		return nil
	}
	var errs field.ErrorList
	match := func(what, annotation, kind string, local *string, defaults []string, at *field.Path) {
		ok := true
		switch kind {
		case string(corev1.SeccompProfileTypeUnconfined):
			ok = annotation == "unconfined"
		case string(corev1.SeccompProfileTypeRuntimeDefault):
			ok = annotation == defaults[0] || annotation == defaults[len(defaults)-1]
		case string(corev1.SeccompProfileTypeLocalhost):
			var name string
			if name, ok = strings.CutPrefix(annotation, "localhost/"); ok && (local == nil || *local != name) {
				errs = append(errs, field.Forbidden(at.Child("localhostProfile"), what+" profile in annotation and field must match"))
			}
		}
		if !ok {
			errs = append(errs, field.Forbidden(at.Child("type"), what+" type in annotation and field must match"))
		}
	}
	seccomp := func(key string, p *corev1.SeccompProfile, at *field.Path) {
		if annotation, ok := a[key]; ok && p != nil {
			match("seccomp", annotation, string(p.Type), p.LocalhostProfile, []string{"runtime/default", "docker/default"}, at.Child("seccompProfile"))
		}
	}
	var armor *corev1.AppArmorProfile
	if sc := s.SecurityContext; sc != nil {
		seccomp(seccompPod, sc.SeccompProfile, at.Child("securityContext"))
		armor = sc.AppArmorProfile
	}
	visitContainers(s, at, func(c *corev1.Container, at *field.Path) {
		if c.SecurityContext != nil {
			seccomp(seccompContainer+c.Name, c.SecurityContext.SeccompProfile, at.Child("securityContext"))
		}
	})
	if s.OS != nil && s.OS.Name == corev1.Windows {
		return errs
	}
	visitContainers(s, at, func(c *corev1.Container, at *field.Path) {
		p := armor
		if c.SecurityContext != nil && c.SecurityContext.AppArmorProfile != nil {
			p = c.SecurityContext.AppArmorProfile
		}
		if annotation, ok := a[appArmorContainer+c.Name]; ok && p != nil {
			match("apparmor", annotation, string(p.Type), p.LocalhostProfile, []string{"runtime/default"}, at.Child("securityContext", "appArmorProfile"))
		}
	})
	return errs
}

// validateUserAnnotations checks what a pod tells the signer of its certificate.
func validateUserAnnotations(a map[string]string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for key := range sorted(a) {
		errs = append(errs, validation.IsDomainPrefixedKey(at, strings.ToLower(key))...)
	}
	if apivalidation.ValidateAnnotationsSize(a) != nil {
		errs = append(errs, field.TooLong(at, "", apivalidation.TotalAnnotationSizeLimitB))
	}
	return errs
}
