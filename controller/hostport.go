package controller

import (
	"cmp"
	"iter"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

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
		for c := range podrules.LastingContainers(pod) {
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
