package kind

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Disrupt sets the DisruptionTarget condition on p, in place. The condition indicates that the pod is being terminated
// by a disruption rather than by its own failure (KEP-3329). Components that evict pods set it before deleting them.
func Disrupt(p *corev1.Pod, reason, message string, at metav1.Time) {
	now := corev1.PodCondition{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: reason, Message: message,
		ObservedGeneration: p.Generation, LastTransitionTime: at.Rfc3339Copy(),
	}
	for i := range p.Status.Conditions {
		if c := &p.Status.Conditions[i]; c.Type == now.Type {
			if c.Status == now.Status {
				now.LastTransitionTime = c.LastTransitionTime
			}
			*c = now
			return
		}
	}
	p.Status.Conditions = append(p.Status.Conditions, now)
}
