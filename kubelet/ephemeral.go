package kubelet

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// specOf is an ephemeral container as any other: their fields are the same.
func specOf(e *corev1.EphemeralContainer) *corev1.Container {
	return (*corev1.Container)(&e.EphemeralContainerCommon)
}

func isEphemeral(pod *corev1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.EphemeralContainers, func(e corev1.EphemeralContainer) bool { return e.Name == name })
}

// ephemeral starts the containers that were added to a running pod. Each is started once, whatever comes of it, and nobody waits for it. It is
// false when there is nothing to do now, with the wait.
func (m *machine) ephemeral(d *desired, o *observed, s *sandbox, now time.Time) (action, bool) {
	var until time.Time
	for i := range d.pod.Spec.EphemeralContainers {
		e := &d.pod.Spec.EphemeralContainers[i]
		c := o.latest(e.Name)
		var a action
		switch st := statusOf(&d.pod.Status, e.Name); {
		case c != nil && c.state == stateCreated:
			a = gated(o, e.Name, now, action{verb: actRemove, ids: []string{c.id}})
		case c != nil, st != nil && st.ContainerID != "": // it runs or ran, though the runtime may have forgotten it
			continue
		default:
			a = action{verb: actStart, sandbox: s.id, container: specOf(e)}
			if e.TargetContainerName != "" {
				target := o.in(s, e.TargetContainerName)
				if target == nil || target.state != stateRunning {
					continue // it starts with it
				}
				a.target = target.id
			}
			a = gated(o, e.Name, now, a)
		}
		if a.verb != actWait {
			return a, true
		}
		until = earliest(until, a.until)
	}
	return wait(until), false
}

// ephemeral are the statuses of containers that were added to the pod. They are never ready, and do not wait for a restart.
func (in *statusInput) ephemeral(now time.Time) []corev1.ContainerStatus {
	var out []corev1.ContainerStatus
	for i := range in.desired.pod.Spec.EphemeralContainers {
		spec := specOf(&in.desired.pod.Spec.EphemeralContainers[i])
		c, previous := in.observed.latest(spec.Name), statusOf(in.previous, spec.Name)
		if c == nil && previous != nil && previous.ContainerID != "" {
			out = append(out, *previous)
			continue
		}
		st := in.container(spec, false, true, now)
		if c != nil && c.state == stateExited {
			st.State, st.LastTerminationState = corev1.ContainerState{Terminated: in.terminated(c)}, corev1.ContainerState{}
		}
		st.Ready, st.Started = false, nil
		out = append(out, st)
	}
	return out
}
