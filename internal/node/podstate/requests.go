package podstate

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
)

// Requests returns a pod's resource requests, including the overhead of its runtime.
func Requests(pod *corev1.Pod) corev1.ResourceList {
	sum := SumOf(pod, func(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Requests })
	AddTo(sum, pod.Spec.Overhead)
	return sum
}

// SumOf adds up the requests or the limits of a pod: its containers and sidecars together, or an init container and the sidecars that were
// started before it if that is more. Pod-level resources take precedence over both.
func SumOf(pod *corev1.Pod, list func(*corev1.ResourceRequirements) corev1.ResourceList) corev1.ResourceList {
	sum, most := corev1.ResourceList{}, corev1.ResourceList{}
	for i := range pod.Spec.InitContainers {
		c := &pod.Spec.InitContainers[i]
		if Sidecar(c) {
			AddTo(sum, list(&c.Resources))
			continue
		}
		for name, q := range list(&c.Resources) {
			total := sum[name].DeepCopy()
			total.Add(q)
			if have := most[name]; total.Cmp(have) > 0 {
				most[name] = total
			}
		}
	}
	for i := range pod.Spec.Containers {
		AddTo(sum, list(&pod.Spec.Containers[i].Resources))
	}
	for name, q := range most {
		if have := sum[name]; q.Cmp(have) > 0 {
			sum[name] = q
		}
	}
	if pod.Spec.Resources != nil {
		maps.Copy(sum, list(pod.Spec.Resources))
	}
	return sum
}

// AddTo adds the quantities of from to those of to.
func AddTo(to, from corev1.ResourceList) {
	for name, q := range from {
		total := to[name].DeepCopy()
		total.Add(q)
		to[name] = total
	}
}
