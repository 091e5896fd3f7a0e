package controller

import (
	"cmp"
	"iter"

	corev1 "k8s.io/api/core/v1"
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

// HostPort is a port that a pod reserves on its node. An empty IP means all addresses.
type HostPort struct {
	IP            string
	Protocol      corev1.Protocol
	Port          int32
	ContainerPort int32 // port to which traffic is forwarded
}

// Clashes reports whether p and o conflict, so that their pods cannot run on the same node.
func (p HostPort) Clashes(o HostPort) bool {
	return p.Port == o.Port && p.Protocol == o.Protocol && (p.IP == o.IP || p.IP == "" || o.IP == "")
}

// HostPorts returns an iterator over the host ports of a pod's regular and sidecar containers.
func HostPorts(pod *corev1.Pod) iter.Seq[HostPort] {
	return func(yield func(HostPort) bool) {
		for c := range LastingContainers(pod) {
			for _, p := range c.Ports {
				if p.HostPort == 0 {
					continue
				}
				ip := p.HostIP
				if ip == "0.0.0.0" || ip == "::" {
					ip = ""
				}
				if !yield(HostPort{ip, cmp.Or(p.Protocol, corev1.ProtocolTCP), p.HostPort, p.ContainerPort}) {
					return
				}
			}
		}
	}
}
