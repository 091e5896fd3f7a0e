package builtin

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// statusWarnings reports the IPv6 addresses in a status that are not in canonical form. Validation rejects such IPv4 addresses.
func statusWarnings(obj, _ kind.Instance) (out []string) {
	loadBalancer := func(i int, ip string) {
		if strings.Contains(ip, ":") {
			out = append(out, validation.GetWarningsForIP(field.NewPath("status", "loadBalancer", "ingress").Index(i), ip)...)
		}
	}
	pod := func(list string, i int, ip string) {
		if strings.Contains(ip, ":") {
			out = append(out, validation.GetWarningsForIP(field.NewPath("status", list).Index(i).Child("ip"), ip)...)
		}
	}
	switch obj := obj.(type) {
	case *corev1.Pod:
		for i, a := range obj.Status.PodIPs {
			pod("podIPs", i, a.IP)
		}
		for i, a := range obj.Status.HostIPs {
			pod("hostIPs", i, a.IP)
		}
	case *corev1.Service:
		for i, in := range obj.Status.LoadBalancer.Ingress {
			loadBalancer(i, in.IP)
		}
	case *networkingv1.Ingress:
		for i, in := range obj.Status.LoadBalancer.Ingress {
			loadBalancer(i, in.IP)
		}
	}
	return out
}
