package quota

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// Covers reports whether an object is within the scopes of a quota. One without scopes is about everything.
func Covers(q *corev1.ResourceQuota, obj kind.Instance) bool {
	for _, scope := range q.Spec.Scopes {
		if !within(corev1.ScopedResourceSelectorRequirement{ScopeName: scope, Operator: corev1.ScopeSelectorOpExists}, obj) {
			return false
		}
	}
	if q.Spec.ScopeSelector == nil {
		return true
	}
	return !slices.ContainsFunc(q.Spec.ScopeSelector.MatchExpressions, func(r corev1.ScopedResourceSelectorRequirement) bool { return !within(r, obj) })
}

func within(r corev1.ScopedResourceSelectorRequirement, obj kind.Instance) bool {
	switch obj := obj.(type) {
	case *corev1.Pod:
		switch r.ScopeName {
		case corev1.ResourceQuotaScopeTerminating:
			return hasDeadline(obj)
		case corev1.ResourceQuotaScopeNotTerminating:
			return !hasDeadline(obj)
		case corev1.ResourceQuotaScopeBestEffort:
			return podresources.QOSClass(&obj.Spec) == corev1.PodQOSBestEffort
		case corev1.ResourceQuotaScopeNotBestEffort:
			return podresources.QOSClass(&obj.Spec) != corev1.PodQOSBestEffort
		case corev1.ResourceQuotaScopePriorityClass:
			return named(r, obj.Spec.PriorityClassName)
		case corev1.ResourceQuotaScopeCrossNamespacePodAffinity:
			return reachesOut(obj.Spec.Affinity)
		}
	case *corev1.PersistentVolumeClaim:
		if r.ScopeName == corev1.ResourceQuotaScopeVolumeAttributesClass {
			var names []string
			for _, name := range []*string{obj.Spec.VolumeAttributesClassName, obj.Status.CurrentVolumeAttributesClassName} {
				if name != nil && *name != "" {
					names = append(names, *name)
				}
			}
			return named(r, names...)
		}
	}
	return false // scopes are about pods and claims
}

// named applies a requirement to the names that an object has, which may be none.
func named(r corev1.ScopedResourceSelectorRequirement, names ...string) bool {
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	in := slices.ContainsFunc(names, func(name string) bool { return slices.Contains(r.Values, name) })
	switch r.Operator {
	case corev1.ScopeSelectorOpExists:
		return len(names) > 0
	case corev1.ScopeSelectorOpDoesNotExist:
		return len(names) == 0
	case corev1.ScopeSelectorOpIn:
		return in
	case corev1.ScopeSelectorOpNotIn:
		return !in
	}
	return false
}

func hasDeadline(p *corev1.Pod) bool {
	return p.Spec.ActiveDeadlineSeconds != nil && *p.Spec.ActiveDeadlineSeconds >= 0
}

// reachesOut reports whether a pod's affinity is about pods of other namespaces.
func reachesOut(a *corev1.Affinity) bool {
	if a == nil {
		return false
	}
	var terms []corev1.PodAffinityTerm
	weighted := func(list []corev1.WeightedPodAffinityTerm) {
		for _, t := range list {
			terms = append(terms, t.PodAffinityTerm)
		}
	}
	if a.PodAffinity != nil {
		terms = append(terms, a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution...)
		weighted(a.PodAffinity.PreferredDuringSchedulingIgnoredDuringExecution)
	}
	if a.PodAntiAffinity != nil {
		terms = append(terms, a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution...)
		weighted(a.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution)
	}
	return slices.ContainsFunc(terms, func(t corev1.PodAffinityTerm) bool { return len(t.Namespaces) > 0 || t.NamespaceSelector != nil })
}
