package podstate

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// ruleFor returns the first of a container's restart rules that matches an exit code (KEP-5307), or nil.
func ruleFor(spec *corev1.Container, code int32) *corev1.ContainerRestartRule {
	for i := range spec.RestartPolicyRules {
		r := &spec.RestartPolicyRules[i]
		if r.ExitCodes != nil && slices.Contains(r.ExitCodes.Values, code) == (r.ExitCodes.Operator == corev1.ContainerRestartRuleOnExitCodesOpIn) {
			return r
		}
	}
	return nil
}

// RestartsContainer reports whether a container that exited with code must be restarted. Its own rules and policy take precedence over the
// pod's.
func RestartsContainer(pod *corev1.Pod, spec *corev1.Container, code int32) bool {
	return ruleFor(spec, code) != nil || restarts(restartPolicyOf(pod, spec), code)
}

func restartPolicyOf(pod *corev1.Pod, spec *corev1.Container) corev1.RestartPolicy {
	if spec.RestartPolicy != nil {
		return corev1.RestartPolicy(*spec.RestartPolicy)
	}
	return pod.Spec.RestartPolicy
}

// restarts reports whether a container that has exited is to be started again.
func (c *Container) restarts(pod *corev1.Pod, spec *corev1.Container) bool {
	return c.Replaced || RestartsContainer(pod, spec, c.ExitCode)
}

// BeginReplacements marks the containers that are about to be stopped for a restart.
func (o *Observed) BeginReplacements(stops []Stop) {
	for i := range o.Containers {
		if slices.ContainsFunc(stops, func(s Stop) bool { return s.Replace && s.Container.ID == o.Containers[i].ID }) {
			o.Containers = slices.Clone(o.Containers) // readers of the worker's snapshot share the slice
			o.Containers[i].Replaced = true
		}
	}
}

// CancelReplacements leaves a container to its restart policy if it is still running, if its pod is being stopped, or if its next instance has
// failed to start: as in Kubernetes, a replacement is tried once.
func (o *Observed) CancelReplacements(d *Desired) {
	for i := range o.Containers {
		c := &o.Containers[i]
		_, failed := o.Retries[c.Name]
		canceled := failed || c.Live() || d.Terminating() || d.Over()
		if canceled {
			c.Replaced = false
		}
	}
}

// RunsOnce reports whether a pod must fail, rather than start again, when it loses its sandbox.
func RunsOnce(pod *corev1.Pod) bool {
	return pod.Spec.RestartPolicy == corev1.RestartPolicyNever &&
		!slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return RestartsContainer(pod, &c, ExitLost) })
}

// restartsAll returns a container whose exit restarts all containers of the pod, from the first init container, or nil. Containers that
// caused an earlier restart have been removed.
func (o *Observed) restartsAll(pod *corev1.Pod) *Container {
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if len(list[i].RestartPolicyRules) == 0 {
				continue
			}
			c := o.Latest(list[i].Name)
			if c == nil || c.State != StateExited || c.Replaced {
				continue
			}
			if r := ruleFor(&list[i], c.ExitCode); r != nil && r.Action == corev1.ContainerRestartRuleActionRestartAllContainers {
				return c
			}
		}
	}
	return nil
}

// restartAll stops the containers that still run and removes all containers, so that they are re-created in the same sandbox. The container
// that caused the restart is removed last: if the kubelet exits meanwhile, the next one finds it.
func (m *Machine) restartAll(d *Desired, o *Observed, c *Container, now time.Time) Action {
	if stops := m.remaining(d, o, Grace(d.Pod)); len(stops) > 0 {
		return gated(o, StepStop, now, Action{Verb: ActStop, Stops: stops})
	}
	delay := m.delay(o, c)
	if until := c.restartAt(delay); delay > 0 && until.After(now) {
		return wait(until)
	}
	var ids []string
	for i := range o.Containers {
		if o.Containers[i].ID != c.ID {
			ids = append(ids, o.Containers[i].ID)
		}
	}
	return gated(o, StepClean, now, Action{
		Verb: ActRemove, IDs: append(ids, c.ID), Container: ContainerNamed(d.Pod, c.Name), Delay: min(max(2*delay, m.Base), m.Limit),
	})
}

// The delays of container restarts, unless kubelet.Config specifies others.
const (
	RestartDelay      = 10 * time.Second
	RestartDelayMax   = 5 * time.Minute
	RestartDelayReset = 10 * time.Minute
)
