package podrules

import (
	"iter"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// LastingContainers returns an iterator over the containers that run for the lifetime of the pod: the regular
// containers, followed by the sidecar containers (KEP-753).
func LastingContainers(p *corev1.Pod) iter.Seq[*corev1.Container] {
	return func(yield func(*corev1.Container) bool) {
		for i := range p.Spec.Containers {
			if !yield(&p.Spec.Containers[i]) {
				return
			}
		}
		for i := range p.Spec.InitContainers {
			c := &p.Spec.InitContainers[i]
			if c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways && !yield(c) {
				return
			}
		}
	}
}

// SetCondition adds or replaces a condition of p, in place. It sets LastTransitionTime to the current time if the
// condition is new or its status changes.
func SetCondition(p *corev1.Pod, want corev1.PodCondition) {
	want.LastTransitionTime = metav1.Now().Rfc3339Copy()
	for i := range p.Status.Conditions {
		if c := &p.Status.Conditions[i]; c.Type == want.Type {
			if c.Status == want.Status {
				want.LastTransitionTime = c.LastTransitionTime
			}
			*c = want
			return
		}
	}
	p.Status.Conditions = append(p.Status.Conditions, want)
}
