package builtin

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// PortRange is a range of ports, both ends included. The zero value is 30000-32767, as in Kubernetes.
type PortRange struct{ First, Last int32 }

func (p PortRange) String() string { return fmt.Sprintf("%d-%d", p.First, p.Last) }

func (p PortRange) contains(n int32) bool { return n >= p.First && n <= p.Last }

// NodePorts gives each port of a NodePort or LoadBalancer Service a port of the range on every node, and refuses requested
// ones outside it. c must be able to list Services of all namespaces. As with [ClusterIPs], the store has the last word.
func NodePorts(ports PortRange, c client.Client) admission.Plugin {
	return clusterNodePorts(ports, newHolders(c))
}

func clusterNodePorts(ports PortRange, services *holders) admission.Plugin {
	if ports == (PortRange{}) {
		ports = PortRange{30000, 32767}
	}
	return admission.Plugin{
		Name: "NodePorts",
		Mutate: func(ctx context.Context, r *admission.Request) error {
			svc, ok := serviceOf(r)
			if !ok || svc.Spec.Type != corev1.ServiceTypeNodePort && svc.Spec.Type != corev1.ServiceTypeLoadBalancer {
				return nil
			}
			held, done, err := services.others(ctx, svc)
			if err != nil {
				return err
			}
			defer done()
			used := &usedPorts{others: held, own: map[int32]bool{}}
			if r.Old == nil {
				shareRequestedPorts(&svc.Spec)
			}
			if err := requestPorts(svc, r.Old, ports, used); err != nil {
				return err
			}
			full := func(what string) error {
				return admission.Forbidden(r, fmt.Sprintf("failed to allocate a %s: range is full: all node ports of the range %s are taken", what, ports))
			}
			if !assignPorts(&svc.Spec, ports, used, r.Old == nil) {
				return full("nodePort")
			}
			if s := &svc.Spec; wantsHealthPort(s) && s.HealthCheckNodePort == 0 {
				if s.HealthCheckNodePort = used.takeFree(ports); s.HealthCheckNodePort == 0 {
					return full("HealthCheck NodePort 0")
				}
			}
			return nil
		},
	}
}

// shareRequestedPorts gives each port without a node port the first one that is requested for the same port number.
func shareRequestedPorts(s *corev1.ServiceSpec) {
	requested := map[int32]int32{}
	for _, p := range slices.Backward(s.Ports) {
		if p.NodePort != 0 {
			requested[p.Port] = p.NodePort
		}
	}
	for i := range s.Ports {
		if needsNodePorts(s) {
			set(&s.Ports[i].NodePort, requested[s.Ports[i].Port])
		}
	}
}

// requestPorts reports a node port that a Service asks for and cannot have. In a new Service, only ports with the same
// number can share one.
func requestPorts(svc *corev1.Service, old kind.Instance, ports PortRange, used *usedPorts) error {
	before, isUpdate := old.(*corev1.Service)
	mine := map[int32]bool{0: true}
	if isUpdate {
		for _, p := range before.Spec.Ports {
			mine[p.NodePort], used.own[p.NodePort] = true, true
		}
		used.own[before.Spec.HealthCheckNodePort] = true
	}
	take := func(port int32) (problem string) {
		switch {
		case !ports.contains(port):
			return "provided port is not in the valid range. The range of valid ports is " + ports.String()
		case used.has(port):
			return "provided port is already allocated"
		}
		used.own[port] = true
		return ""
	}
	first := make(map[int32]int32, len(svc.Spec.Ports))
	for i, p := range svc.Spec.Ports {
		if mine[p.NodePort] || first[p.Port] == p.NodePort {
			continue
		}
		if problem := take(p.NodePort); problem != "" {
			return invalidService(svc, field.Invalid(field.NewPath("spec", "ports").Index(i).Child("nodePort"), p.NodePort, problem))
		}
		mine[p.NodePort], first[p.Port] = isUpdate, cmp.Or(first[p.Port], p.NodePort)
	}
	hadHealthPort := isUpdate && wantsHealthPort(&before.Spec) // Validation rejects a change.
	if n := svc.Spec.HealthCheckNodePort; n != 0 && wantsHealthPort(&svc.Spec) && !hadHealthPort {
		if problem := take(n); problem != "" {
			return apierrors.NewInternalError(fmt.Errorf("failed to allocate requested HealthCheck NodePort %d: %s", n, problem))
		}
	}
	return nil
}

// usedPorts are the node ports of other Services and those that this Service has so far. A port is taken for all protocols at once.
type usedPorts struct {
	others func(claim string) bool
	own    map[int32]bool
}

func (u *usedPorts) has(port int32) bool {
	return u.own[port] || slices.ContainsFunc([]corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP},
		func(p corev1.Protocol) bool { return u.others(NodePortClaim(p, port)) })
}

// takeFree takes a random free port of the range. It returns 0 if there is none.
func (u *usedPorts) takeFree(ports PortRange) int32 {
	n := ports.Last - ports.First + 1
	if n <= 0 {
		return 0
	}
	// The lowest ports are taken last, so that they stay free for Services that ask for one. Source: KEP 3668.
	var static int32
	if n > 16 {
		static = min(max(16, n/32), 128)
	}
	start := rand.Int32N(n - static)
	for i := range n {
		port := ports.Last - i
		if i < n-static {
			port = ports.First + static + (start+i)%(n-static)
		}
		if !u.has(port) {
			u.own[port] = true
			return port
		}
	}
	return 0
}

// wantsHealthPort says whether a load balancer asks each node for whether it has endpoints.
func wantsHealthPort(s *corev1.ServiceSpec) bool {
	return s.Type == corev1.ServiceTypeLoadBalancer && s.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
}

// assignPorts fills the node ports that are missing. In a new Service, ports that differ only in protocol share one.
func assignPorts(s *corev1.ServiceSpec, ports PortRange, used *usedPorts, isNew bool) bool {
	shared := make(map[int32]int32, len(s.Ports))
	for i := range s.Ports {
		p := &s.Ports[i]
		if p.NodePort != 0 || !needsNodePorts(s) {
			continue
		}
		if !isNew || shared[p.Port] == 0 {
			shared[p.Port] = used.takeFree(ports)
		}
		if p.NodePort = shared[p.Port]; p.NodePort == 0 {
			return false
		}
	}
	return true
}
