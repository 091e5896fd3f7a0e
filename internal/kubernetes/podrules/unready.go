package podrules

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
)

// WhyUnready returns what the scheduler or the kubelet reports about a pod that is not ready, as a phrase that follows its name.
func WhyUnready(p *corev1.Pod) string {
	for i := range p.Status.Conditions {
		if c := &p.Status.Conditions[i]; c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse {
			return fmt.Sprintf("has no node: %s: %s", c.Reason, c.Message)
		}
	}
	if p.Spec.NodeName == "" {
		return "has no node yet"
	}
	for _, statuses := range [][]corev1.ContainerStatus{p.Status.InitContainerStatuses, p.Status.ContainerStatuses} {
		for i := range statuses {
			switch s := &statuses[i]; {
			case s.Ready:
			case s.State.Waiting != nil:
				why := describeState(s.State.Waiting.Reason, s.State.Waiting.Message)
				if last := s.LastTerminationState.Terminated; last != nil {
					why += fmt.Sprintf("; it exited with code %d", last.ExitCode)
				}
				return fmt.Sprintf("on %s: container %s is waiting: %s", p.Spec.NodeName, s.Name, why)
			case s.State.Running != nil:
				return fmt.Sprintf("on %s: container %s is running but not ready", p.Spec.NodeName, s.Name)
			case s.State.Terminated != nil && s.State.Terminated.ExitCode != 0:
				return fmt.Sprintf("on %s: container %s exited with code %d", p.Spec.NodeName, s.Name, s.State.Terminated.ExitCode)
			}
		}
	}
	return "on " + p.Spec.NodeName
}

func describeState(reason, message string) string {
	if message == "" {
		return reason
	}
	return reason + ": " + message
}
