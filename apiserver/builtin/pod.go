package builtin

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func pods() behaviour[*corev1.Pod] {
	return behaviour[*corev1.Pod]{
		defaults:       defaultPod,
		prepare:        preparePod,
		prepareStatus:  preparePodStatus,
		validate:       validatePod,
		validateStatus: validatePodStatus,
		warnings:       podWarnings,
		alike:          podAlike,
		status:         true,
		gracePeriod:    podGracePeriod,
		columns:        podColumns(),
		parts: map[string]kind.Part{
			"ephemeralcontainers": part(kind.MetadataGenerateName, takeEphemeralContainers, validateEphemeralContainers),
			"resize":              part(kind.MetadataGenerateName, takeResources, validateResize),
		},
		subresources: []string{"binding", "eviction", "log", "exec", "attach", "portforward", "proxy"},
		fields: map[string]func(*corev1.Pod) string{
			"spec.nodeName":            func(p *corev1.Pod) string { return p.Spec.NodeName },
			"spec.host":                func(p *corev1.Pod) string { return p.Spec.NodeName }, // its name in v1beta days
			"spec.restartPolicy":       func(p *corev1.Pod) string { return string(p.Spec.RestartPolicy) },
			"spec.schedulerName":       func(p *corev1.Pod) string { return p.Spec.SchedulerName },
			"spec.serviceAccountName":  func(p *corev1.Pod) string { return p.Spec.ServiceAccountName },
			"spec.hostNetwork":         func(p *corev1.Pod) string { return boolean(p.Spec.HostNetwork) },
			"status.phase":             func(p *corev1.Pod) string { return string(p.Status.Phase) },
			"status.podIPs":            func(*corev1.Pod) string { return "" }, // kube-apiserver accepts it and never sets it
			"status.podIP":             func(p *corev1.Pod) string { return p.Status.PodIP },
			"status.nominatedNodeName": func(p *corev1.Pod) string { return p.Status.NominatedNodeName },
		},
	}
}

// podAlike is false for pods whose name matters to their spec, and for the rare field of which an empty list is refused.
func podAlike(p *corev1.Pod) bool {
	windows := p.Spec.OS != nil && p.Spec.OS.Name == corev1.Windows // which forbids some lists even if they are empty
	return !windows && p.Spec.Resources == nil && !slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Ephemeral != nil })
}

// settleAddresses makes podIP and the first of podIPs one: podIP counts where they differ.
func settleAddresses(s *corev1.PodStatus) {
	if s.PodIP != "" && (len(s.PodIPs) == 0 || s.PodIPs[0].IP != s.PodIP) {
		s.PodIPs = []corev1.PodIP{{IP: s.PodIP}}
	}
	if len(s.PodIPs) > 0 {
		s.PodIP = s.PodIPs[0].IP
	}
}

func defaultPod(p *corev1.Pod) {
	settleAddresses(&p.Status)
	roundStatusResources(&p.Status)
	s := &p.Spec
	setPtr(&s.EnableServiceLinks, corev1.DefaultEnableServiceLinks)
	if deref(s.TerminationGracePeriodSeconds) < 0 { // which meant at once
		s.TerminationGracePeriodSeconds = new(int64(1))
	}
	defaultPodSpec(s)
	for _, list := range [][]corev1.Container{s.InitContainers, s.Containers} {
		for i := range list {
			requestsFromLimits(&list[i].Resources)
			for j := range list[i].Ports {
				if s.HostNetwork {
					set(&list[i].Ports[j].HostPort, list[i].Ports[j].ContainerPort)
				}
			}
		}
	}
}

func roundStatusResources(s *corev1.PodStatus) {
	round := func(allocated corev1.ResourceList, r *corev1.ResourceRequirements) {
		if thousandths(allocated); r != nil {
			thousandths(r.Limits, r.Requests)
		}
	}
	round(s.AllocatedResources, s.Resources)
	for _, list := range [][]corev1.ContainerStatus{s.InitContainerStatuses, s.ContainerStatuses, s.EphemeralContainerStatuses} {
		for i := range list {
			round(list[i].AllocatedResources, list[i].Resources)
		}
	}
}

// requestsFromLimits makes a limit the request where none is given.
func requestsFromLimits(r *corev1.ResourceRequirements) {
	for name, limit := range r.Limits {
		if _, ok := r.Requests[name]; ok {
			continue
		}
		if r.Requests == nil {
			r.Requests = make(corev1.ResourceList, len(r.Limits))
		}
		r.Requests[name] = limit.DeepCopy()
	}
}

// podGracePeriod is what the caller asks for, or else the pod's own period. A pod that runs nowhere, or has finished,
// has nothing to wait for.
func podGracePeriod(p *corev1.Pod, requested *int64) int64 {
	if p.Spec.NodeName == "" || p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
		return 0
	}
	period := deref(p.Spec.TerminationGracePeriodSeconds)
	if requested != nil {
		period = *requested
	}
	if period < 0 {
		return 1
	}
	return period
}
