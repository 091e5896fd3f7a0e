package builtin

import (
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
			used := &usedPorts{by: held}
			if r.Old == nil {
				shareRequestedPorts(&svc.Spec)
			}
			if err := requestPorts(svc, r.Old, ports, used); err != nil {
				return err
			}
			if !assignPorts(&svc.Spec, ports, used, r.Old == nil) {
				return admission.Forbidden(r, fmt.Sprintf("all node ports of the range %s are taken", ports))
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

// requestPorts reports ports that a service asks for and can't have.
func requestPorts(svc *corev1.Service, old kind.Instance, ports PortRange, used *usedPorts) error {
	held := make(map[string]bool)
	hadHealthPort := false
	if old, ok := old.(*corev1.Service); ok && old != nil {
		hadHealthPort = wantsHealthPort(&old.Spec) // Validation rejects a change.
		for _, claim := range serviceClaims(old) {
			held[claim] = true
		}
	}
	wrong := func(protocol corev1.Protocol, port int32) string {
		switch claim := NodePortClaim(protocol, port); {
		case port == 0 || held[claim]:
		case !ports.contains(port):
			return "provided port is not in the valid range. The range of valid ports is " + ports.String()
		case used.has(claim):
			return "provided port is already allocated"
		}
		return ""
	}
	listed := make(seen[corev1.ServicePort], len(svc.Spec.Ports))
	for i, p := range svc.Spec.Ports {
		if listed.add(corev1.ServicePort{Protocol: p.Protocol, Port: p.Port, NodePort: p.NodePort}, nil) != nil {
			continue // Validation rejects the duplicate.
		}
		if why := wrong(p.Protocol, p.NodePort); why != "" {
			return invalidService(svc, field.Invalid(field.NewPath("spec", "ports").Index(i).Child("nodePort"), p.NodePort, why))
		}
		if p.NodePort != 0 {
			used.add(NodePortClaim(p.Protocol, p.NodePort))
		}
	}
	if n := svc.Spec.HealthCheckNodePort; wantsHealthPort(&svc.Spec) && !hadHealthPort {
		if why := wrong(corev1.ProtocolTCP, n); why != "" {
			return apierrors.NewInternalError(fmt.Errorf("failed to allocate requested HealthCheck NodePort %d: %s", n, why))
		}
	}
	return nil
}

// usedPorts are the node ports, by their claims, that others have and those that the Service has got by now.
type usedPorts struct {
	by  func(claim string) bool
	own map[string]bool
}

func (u *usedPorts) has(claim string) bool { return u.own[claim] || u.by(claim) }

func (u *usedPorts) add(claim string) {
	if u.own == nil {
		u.own = map[string]bool{}
	}
	u.own[claim] = true
}

// wantsHealthPort says whether a load balancer asks each node for whether it has endpoints.
func wantsHealthPort(s *corev1.ServiceSpec) bool {
	return s.Type == corev1.ServiceTypeLoadBalancer && s.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
}

// assignPorts fills the node ports that are missing. Ports that differ in protocol alone share a number, where it is free.
func assignPorts(s *corev1.ServiceSpec, ports PortRange, used *usedPorts, isNew bool) bool {
	shared := make(map[int32]int32, len(s.Ports))
	for _, p := range s.Ports {
		if p.NodePort != 0 {
			shared[p.Port] = p.NodePort
			used.add(NodePortClaim(p.Protocol, p.NodePort))
		}
	}
	pick := func(protocol corev1.Protocol, preferred int32) int32 {
		if preferred != 0 && !used.has(NodePortClaim(protocol, preferred)) {
			used.add(NodePortClaim(protocol, preferred))
			return preferred
		}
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
			if claim := NodePortClaim(protocol, port); !used.has(claim) {
				used.add(claim)
				return port
			}
		}
		return 0
	}
	assigned := make(map[corev1.ServicePort]int32, len(s.Ports))
	for i := range s.Ports {
		p := &s.Ports[i]
		if p.NodePort != 0 || !needsNodePorts(s) {
			continue
		}
		key := corev1.ServicePort{Protocol: p.Protocol, Port: p.Port}
		if p.NodePort = assigned[key]; p.NodePort != 0 {
			continue // Validation rejects the duplicate.
		}
		if p.NodePort = pick(p.Protocol, shared[p.Port]); p.NodePort == 0 {
			return false
		}
		if shared[p.Port] = p.NodePort; isNew {
			assigned[key] = p.NodePort
		}
	}
	if wantsHealthPort(s) && s.HealthCheckNodePort == 0 {
		s.HealthCheckNodePort = pick(corev1.ProtocolTCP, 0)
		return s.HealthCheckNodePort != 0
	}
	return true
}
