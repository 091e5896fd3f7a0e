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
	if ruleFor(spec, code) != nil {
		return true
	}
	if spec.RestartPolicy != nil {
		return restarts(corev1.RestartPolicy(*spec.RestartPolicy), code)
	}
	return restarts(pod.Spec.RestartPolicy, code)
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
			if c == nil || c.state != stateExited {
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
