package podresources

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
)

// Requests is what a pod asks for at its largest: what its containers do at once, unless the pod itself says, and its overhead. The list may be
// the pod's own, and is read-only. Source: KEP-753 (sidecars), KEP-2837 (resources of a pod).
func Requests(s *corev1.PodSpec) corev1.ResourceList {
	sum := whole(s, Requested)
	if len(s.Overhead) == 0 {
		return sum
	}
	out := corev1.ResourceList{}
	Add(out, sum)
	Add(out, s.Overhead)
	return out
}

// Limits is what a pod may use at its largest, as Requests has it. Overhead counts only where there is a limit.
func Limits(s *corev1.PodSpec) corev1.ResourceList {
	sum := whole(s, Limited)
	if len(s.Overhead) == 0 {
		return sum
	}
	out := corev1.ResourceList{}
	for name, q := range sum {
		q = q.DeepCopy()
		q.Add(s.Overhead[name])
		out[name] = q
	}
	return out
}

// Requested picks what is asked for, of the resources of a pod or a container.
func Requested(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Requests }

// Limited picks what may be used.
func Limited(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Limits }

// whole is what a pod says of itself, and of its containers where it says nothing.
func whole(s *corev1.PodSpec, of func(*corev1.ResourceRequirements) corev1.ResourceList) corev1.ResourceList {
	sum := Containers(s, of)
	if s.Resources == nil || len(of(s.Resources)) == 0 {
		return sum
	}
	out := corev1.ResourceList{}
	maps.Copy(out, sum)
	maps.Copy(out, of(s.Resources))
	return out
}

// Containers is what a pod's containers need at once: the sum of those that stay together, or more while an init container runs beside the
// sidecars that were started before it. The list may be a container's own, and is read-only.
func Containers(s *corev1.PodSpec, of func(*corev1.ResourceRequirements) corev1.ResourceList) corev1.ResourceList {
	if len(s.Containers) == 1 && len(s.InitContainers) == 0 {
		return of(&s.Containers[0].Resources)
	}
	sum, sidecars, initial := corev1.ResourceList{}, corev1.ResourceList{}, corev1.ResourceList{}
	for i := range s.Containers {
		Add(sum, of(&s.Containers[i].Resources))
	}
	for i := range s.InitContainers {
		c := &s.InitContainers[i]
		if c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			Add(sidecars, of(&c.Resources))
			raise(initial, sidecars)
			continue
		}
		here := sidecars.DeepCopy()
		Add(here, of(&c.Resources))
		raise(initial, here)
	}
	Add(sum, sidecars)
	raise(sum, initial)
	return sum
}

// Add adds b to a.
func Add(a, b corev1.ResourceList) {
	for name, q := range b {
		sum := a[name].DeepCopy()
		sum.Add(q)
		a[name] = sum
	}
}

// raise makes a at least as much as b.
func raise(a, b corev1.ResourceList) {
	for name, q := range b {
		if had, ok := a[name]; !ok || had.Cmp(q) < 0 {
			a[name] = q.DeepCopy()
		}
	}
}

// QOSClass says how a pod is treated when its node runs short: Guaranteed when every container's requests equal its
// limits for CPU and memory, BestEffort when none says anything about them, Burstable between.
// Source: Kubernetes documentation, Pod Quality of Service Classes.
func QOSClass(s *corev1.PodSpec) corev1.PodQOSClass {
	all := make([]corev1.ResourceRequirements, 0, len(s.Containers)+len(s.InitContainers))
	if r := s.Resources; r != nil && len(r.Requests)+len(r.Limits) > 0 {
		all = append(all, *s.Resources) // resources of the whole pod take the place of the containers'
	} else {
		for _, c := range s.InitContainers {
			all = append(all, c.Resources)
		}
		for _, c := range s.Containers {
			all = append(all, c.Resources)
		}
	}
	guaranteed, mentioned := len(all) > 0, false
	for _, r := range all {
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			request, limit := r.Requests[name], r.Limits[name]
			mentioned = mentioned || !request.IsZero() || !limit.IsZero()
			guaranteed = guaranteed && !limit.IsZero() && request.Cmp(limit) == 0
		}
	}
	switch {
	case !mentioned:
		return corev1.PodQOSBestEffort
	case guaranteed:
		return corev1.PodQOSGuaranteed
	}
	return corev1.PodQOSBurstable
}
