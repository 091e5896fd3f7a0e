package kubelet

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// ruleFor is the first of a container's restart rules that an exit code meets (KEP-5307); nil: none.
func ruleFor(spec *corev1.Container, code int32) *corev1.ContainerRestartRule {
	for i := range spec.RestartPolicyRules {
		r := &spec.RestartPolicyRules[i]
		if r.ExitCodes != nil && slices.Contains(r.ExitCodes.Values, code) == (r.ExitCodes.Operator == corev1.ContainerRestartRuleOnExitCodesOpIn) {
			return r
		}
	}
	return nil
}

// restartsContainer tells whether a container that ended with code is to be started again: its own rules and policy go before the pod's.
func restartsContainer(pod *corev1.Pod, spec *corev1.Container, code int32) bool {
	return ruleFor(spec, code) != nil || restarts(restartPolicyOf(pod, spec), code)
}

func restartPolicyOf(pod *corev1.Pod, spec *corev1.Container) corev1.RestartPolicy {
	if spec.RestartPolicy != nil {
		return corev1.RestartPolicy(*spec.RestartPolicy)
	}
	return pod.Spec.RestartPolicy
}

// restarts reports whether a container that has exited is to be started again.
func (c *container) restarts(pod *corev1.Pod, spec *corev1.Container) bool {
	return c.replaced || restartsContainer(pod, spec, c.exitCode)
}

// beginReplacements marks the containers that are about to be stopped for a restart.
func (o *observed) beginReplacements(stops []stop) {
	for i := range o.containers {
		if slices.ContainsFunc(stops, func(s stop) bool { return s.replace && s.container.id == o.containers[i].id }) {
			o.containers = slices.Clone(o.containers) // readers of the worker's snapshot share the slice
			o.containers[i].replaced = true
		}
	}
}

// cancelReplacements leaves a container to its restart policy if it is still running, if its pod is being stopped, or if its next instance has
// failed to start: as in Kubernetes, a replacement is tried once.
func (o *observed) cancelReplacements(d *desired) {
	for i := range o.containers {
		c := &o.containers[i]
		if _, failed := o.retries[c.name]; failed || c.live() || d.terminating() || d.over() {
			c.replaced = false
		}
	}
}

// runsOnce reports whether a pod must fail, rather than start again, when it loses its sandbox.
func runsOnce(pod *corev1.Pod) bool {
	return pod.Spec.RestartPolicy == corev1.RestartPolicyNever &&
		!slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return restartsContainer(pod, &c, exitLost) })
}

func isInit(pod *corev1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == name })
}

// restartsAll is a container whose end makes all containers of the pod start anew, from the first init container; nil: there is none. What did
// so before was removed.
func (o *observed) restartsAll(pod *corev1.Pod) *container {
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if len(list[i].RestartPolicyRules) == 0 {
				continue
			}
			c := o.latest(list[i].Name)
			if c == nil || c.state != stateExited || c.replaced {
				continue
			}
			if r := ruleFor(&list[i], c.exitCode); r != nil && r.Action == corev1.ContainerRestartRuleActionRestartAllContainers {
				return c
			}
		}
	}
	return nil
}

// restartAll ends what still runs and removes all containers, so that they are made again in the same sandbox. The one that is the reason goes
// last: if the agent ends meanwhile, the next one finds it.
func (m *machine) restartAll(d *desired, o *observed, c *container, now time.Time) action {
	if stops := m.remaining(d, o, grace(d.pod)); len(stops) > 0 {
		return gated(o, stepStop, now, action{verb: actStop, stops: stops})
	}
	delay := m.delay(o, c)
	if until := c.restartAt(delay); delay > 0 && until.After(now) {
		return wait(until)
	}
	var ids []string
	for i := range o.containers {
		if o.containers[i].id != c.id {
			ids = append(ids, o.containers[i].id)
		}
	}
	return gated(o, stepClean, now, action{
		verb: actRemove, ids: append(ids, c.id), container: containerNamed(d.pod, c.name), delay: min(max(2*delay, m.base), m.limit),
	})
}
