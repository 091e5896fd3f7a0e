package podstate

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// SpecOf converts an ephemeral container to an ordinary one, which has the same fields.
func SpecOf(e *corev1.EphemeralContainer) *corev1.Container {
	return (*corev1.Container)(&e.EphemeralContainerCommon)
}

// IsEphemeral reports whether the pod has an ephemeral container of this name.
func IsEphemeral(pod *corev1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.EphemeralContainers, func(e corev1.EphemeralContainer) bool { return e.Name == name })
}

// ephemeral starts the containers that were added to a running pod. Each is started once, whatever the outcome, and nothing waits for it.
// If there is nothing to do now, it returns a wait action and false.
func (m *Machine) ephemeral(d *Desired, o *Observed, s *Sandbox, now time.Time) (Action, bool) {
	var until time.Time
	for i := range d.Pod.Spec.EphemeralContainers {
		e := &d.Pod.Spec.EphemeralContainers[i]
		c := o.Latest(e.Name)
		var a Action
		switch st := StatusOf(&d.Pod.Status, e.Name); {
		case c != nil && c.State == StateCreated:
			a = gated(o, e.Name, now, Action{Verb: ActRemove, IDs: []string{c.ID}})
		case c != nil, st != nil && st.ContainerID != "": // it runs or ran, though the runtime may have forgotten it
			continue
		default:
			a = Action{Verb: ActStart, Sandbox: s.ID, Container: SpecOf(e)}
			if e.TargetContainerName != "" {
				target := o.in(s, e.TargetContainerName)
				if target == nil || target.State != StateRunning {
					continue // it starts together with its target
				}
				a.Target = target.ID
			}
			a = gated(o, e.Name, now, a)
		}
		if a.Verb != ActWait {
			return a, true
		}
		until = Earliest(until, a.Until)
	}
	return wait(until), false
}

// ephemeral returns the statuses of the containers that were added to the pod. They are never ready, and do not wait for a restart.
func (in *StatusInput) ephemeral(now time.Time) []corev1.ContainerStatus {
	var out []corev1.ContainerStatus
	for i := range in.Desired.Pod.Spec.EphemeralContainers {
		spec := SpecOf(&in.Desired.Pod.Spec.EphemeralContainers[i])
		c, previous := in.Observed.Latest(spec.Name), StatusOf(in.Previous, spec.Name)
		if c == nil && previous != nil && previous.ContainerID != "" {
			out = append(out, *previous)
			continue
		}
		st := in.container(spec, false, true, now)
		if c != nil && c.State == StateExited {
			st.State, st.LastTerminationState = corev1.ContainerState{Terminated: in.terminated(c)}, corev1.ContainerState{}
		}
		st.Ready, st.Started = false, nil
		out = append(out, st)
	}
	return out
}
