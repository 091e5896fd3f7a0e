package builtin

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// takeResources is what pods/resize writes: resources of containers and of the pod, and how containers take a change of theirs. Lists
// of containers that are not the old ones are taken whole, so that validation can say so.
func takeResources(into, from *corev1.Pod) {
	from = from.DeepCopy()
	if from.Spec.Resources == nil {
		from.Spec.Resources = into.Spec.Resources // a client that does not know the field does not remove it
	}
	dropUnserved(&from.Spec)
	if len(into.Spec.Containers) != len(from.Spec.Containers) || len(into.Spec.InitContainers) != len(from.Spec.InitContainers) {
		// Validation rejects the pod, and reports everything that is wrong with it.
		into.Labels, into.Annotations, into.Spec, into.Status = from.Labels, from.Annotations, from.Spec, from.Status
		defaultPodResources(&into.Spec)
		return
	}
	for _, list := range []struct{ into, from *[]corev1.Container }{{&into.Spec.Containers, &from.Spec.Containers}, {&into.Spec.InitContainers, &from.Spec.InitContainers}} {
		if !slices.EqualFunc(*list.into, *list.from, func(a, b corev1.Container) bool { return a.Name == b.Name }) {
			*list.into = *list.from
			continue
		}
		for i := range *list.into {
			(*list.into)[i].Resources, (*list.into)[i].ResizePolicy = (*list.from)[i].Resources, (*list.from)[i].ResizePolicy
		}
	}
	into.Spec.Resources = from.Spec.Resources
	defaultPodResources(&into.Spec)
}

// validateResize checks a change of resources while the pod runs. Its node has to be able to follow: one whose agent does not
// report the resources of running containers can't. Source: KEP 1287.
func validateResize(p, old *corev1.Pod) field.ErrorList {
	if isMirror(&old.ObjectMeta) {
		return field.ErrorList{field.Forbidden(field.NewPath(""), "static pods cannot be resized")}
	}
	if old.Spec.OS != nil && old.Spec.OS.Name == corev1.Windows {
		return field.ErrorList{field.Forbidden(field.NewPath(""), "windows pods cannot be resized")}
	}
	errs := validatePodObject(p, old)
	at := field.NewPath("spec")
	was := old.Status.QOSClass
	if was == "" {
		was = podresources.QOSClass(&old.Spec)
	}
	if podresources.QOSClass(&p.Spec) != was {
		errs = append(errs, field.Invalid(at, p.Status.QOSClass, "Pod QOS Class may not change as a result of resizing"))
	}
	for _, c := range old.Status.ContainerStatuses {
		if c.State.Running != nil {
			if c.Resources == nil {
				errs = append(errs, field.Forbidden(at, "Pod running on node without support for resize"))
			}
			break // the first that runs tells for all
		}
	}
	errs = append(errs, validatePodResourcesResize(p.Spec.Resources, old.Spec.Resources, at)...)
	if bad := sameContainers(p, old, at); len(bad) > 0 {
		return append(errs, bad...)
	}
	for i := range old.Spec.InitContainers {
		errs = append(errs, keptResources(&p.Spec.InitContainers[i].Resources, &old.Spec.InitContainers[i].Resources, "resource", at.Child("initContainers").Index(i).Child("resources"))...)
	}
	for i := range old.Spec.Containers {
		errs = append(errs, keptResources(&p.Spec.Containers[i].Resources, &old.Spec.Containers[i].Resources, "resource", at.Child("containers").Index(i).Child("resources"))...)
	}
	for i := range old.Spec.Containers {
		if !sameButComputing(&p.Spec.Containers[i], &old.Spec.Containers[i]) {
			errs = append(errs, field.Forbidden(at, "only cpu and memory resources are mutable"))
		}
	}
	for i := range old.Spec.InitContainers {
		now, before, here := &p.Spec.InitContainers[i], &old.Spec.InitContainers[i], at.Child("initContainers").Index(i)
		if !sameButComputing(now, before) {
			errs = append(errs, field.Forbidden(here, "only cpu and memory resources for init or sidecar containers are mutable"))
		}
		if deref(now.RestartPolicy) != corev1.ContainerRestartPolicyAlways && !same(now, before) {
			for _, policy := range now.ResizePolicy {
				if policy.RestartPolicy == corev1.RestartContainer {
					errs = append(errs, field.Forbidden(here, "non-sidecar init containers with a resize policy of RestartContainer cannot be resized"))
				}
			}
		}
	}
	if now, before := p.Spec.Resources, old.Spec.Resources; len(errs) == 0 && !hasPodResources(now) && !same(now, before) {
		errs = append(errs, field.Forbidden(at, "only cpu and memory resources are mutable"))
	}
	return errs
}

func hasPodResources(r *corev1.ResourceRequirements) bool {
	return r != nil && len(r.Requests)+len(r.Limits) > 0
}

func validatePodResourcesResize(now, before *corev1.ResourceRequirements, at *field.Path) field.ErrorList {
	if !hasPodResources(now) && !hasPodResources(before) {
		return nil
	}
	if now == nil {
		return field.ErrorList{field.Forbidden(at.Child("resources"), "pod-level resources cannot be removed")}
	}
	was := deref(before)
	errs := keptResources(now, &was, "pod-level resource", at.Child("resources"))
	if !same(withoutComputing(*now), withoutComputing(was)) {
		errs = append(errs, field.Forbidden(at, "only cpu and memory resources are mutable at pod-level"))
	}
	return errs
}

func sameContainers(p, old *corev1.Pod, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for _, list := range []struct {
		name     string
		now, was []corev1.Container
	}{{"containers", p.Spec.Containers, old.Spec.Containers}, {"initContainers", p.Spec.InitContainers, old.Spec.InitContainers}} {
		if len(list.now) != len(list.was) {
			errs = append(errs, field.Forbidden(at.Child(list.name), list.name+" may not be added or removed on resize"))
			continue
		}
		for i := range list.now {
			if list.now[i].Name != list.was[i].Name {
				errs = append(errs, field.Forbidden(at.Child(list.name).Index(i).Child("name"), list.name+" may not be renamed or reordered on resize"))
			}
		}
	}
	return errs
}

// keptResources refuses that a request or limit goes; what is how errors call it.
func keptResources(now, was *corev1.ResourceRequirements, what string, at *field.Path) field.ErrorList {
	removed := func(now, was corev1.ResourceList) bool {
		for name := range was {
			if _, ok := now[name]; !ok {
				return true
			}
		}
		return false
	}
	errs := refuse([]option{{"requests", removed(now.Requests, was.Requests)}}, what+" requests cannot be removed", at)
	return append(errs, refuse([]option{{"limits", removed(now.Limits, was.Limits)}}, what+" limits cannot be removed", at)...)
}

// sameButComputing compares containers without their CPU and memory.
func sameButComputing(now, was *corev1.Container) bool {
	a, b := *now, *was
	a.Resources, b.Resources = withoutComputing(a.Resources), withoutComputing(b.Resources)
	return same(a, b)
}

func withoutComputing(r corev1.ResourceRequirements) corev1.ResourceRequirements {
	out := *r.DeepCopy()
	for _, list := range []corev1.ResourceList{out.Requests, out.Limits} {
		delete(list, corev1.ResourceCPU)
		delete(list, corev1.ResourceMemory)
	}
	return out
}
