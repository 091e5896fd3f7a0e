package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

type container struct {
	Name, Image string
	Restarts    int32
	Health      health
	Crashed     bool   // its current or its last run has failed, and it is not ready
	LastLines   string // of the run that has failed
}

// containersOf returns a pod's containers, followed by its init and ephemeral containers.
func containersOf(pod *corev1.Pod) (all []container) {
	for _, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		all = append(all, container{Name: c.Name, Image: c.Image})
	}
	for _, c := range pod.Spec.EphemeralContainers {
		all = append(all, container{Name: c.Name, Image: c.Image})
	}
	statuses := slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses)
	for i := range all {
		c := &all[i]
		c.Health.State = "Not started"
		for _, status := range statuses {
			if status.Name == c.Name {
				c.Restarts, c.Health = status.RestartCount, containerHealth(&status)
				c.Crashed = !status.Ready && failedRun(&status) != nil
			}
		}
	}
	return all
}

// worstOf returns the first of the containers with the worst health, or the zero value if none is unhealthy. Those that only wait for
// an init container come last.
func worstOf(all []container) (worst container) {
	for _, c := range all {
		isMoreSpecific := worst.Health.State == "PodInitializing" && c.Health.State != worst.Health.State
		if c.Health.unhealthy() && (c.Health.Tone > worst.Health.Tone || isMoreSpecific) {
			worst = c
		}
	}
	return worst
}

// failedRun returns the container's latest run that has ended, if it has failed.
func failedRun(status *corev1.ContainerStatus) *corev1.ContainerStateTerminated {
	if run := cmp.Or(status.State.Terminated, status.LastTerminationState.Terminated); run != nil && run.ExitCode != 0 {
		return run
	}
	return nil
}

func describeExit(run *corev1.ContainerStateTerminated) string {
	text := fmt.Sprintf("Exit code %d", run.ExitCode)
	if run.Reason != "" && run.Reason != "Error" {
		text += " (" + run.Reason + ")"
	}
	return strings.TrimSpace(text + ". " + run.Message)
}

func containerHealth(status *corev1.ContainerStatus) health {
	switch waiting, ended, failed := status.State.Waiting, status.State.Terminated, failedRun(status); {
	case waiting != nil && waiting.Reason == "CrashLoopBackOff" && failed != nil:
		return health{bad, waiting.Reason, describeExit(failed)}
	case waiting != nil:
		return health{max(warning, wordTone(waiting.Reason)), cmp.Or(waiting.Reason, "Waiting"), waiting.Message}
	case ended != nil && ended.ExitCode == 0:
		return health{good, "Completed", ended.Message}
	case ended != nil:
		return health{bad, cmp.Or(ended.Reason, "Error"), describeExit(ended)}
	case !status.Ready && failed != nil:
		return health{warning, "Running", "The container is not ready. Its previous run: " + describeExit(failed)}
	case !status.Ready:
		return health{warning, "Running", "The container is not ready."}
	}
	return health{Tone: good, State: "Running"}
}
