package cloud

import (
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// Cleanup is the finalizer that keeps a Service until its load balancer has been deleted.
const Cleanup = "service.kubernetes.io/load-balancer-cleanup"

// HealthCheck returns the HTTP path and port that a Service's load balancer should probe on each node to decide whether
// to send traffic there. With externalTrafficPolicy Local, the probe checks for the Service's endpoints on that node.
// Otherwise it checks the health of the node's service proxy (see proxy.Config.HealthzAddress).
func HealthCheck(svc *corev1.Service) (path string, port int32) {
	if svc.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal && svc.Spec.HealthCheckNodePort != 0 {
		return "/healthz", svc.Spec.HealthCheckNodePort
	}
	return "/healthz", 10256
}

// balancer is the known state of a provisioned load balancer. It is lost in a restart.
type balancer struct {
	service  *corev1.Service // as it was at provisioning
	nodes    []string
	complete bool // the provider has finished, and the Service has the addresses
}

type balancerStep int

const (
	keepBalancer balancerStep = iota
	makeBalancer
	updateNodes // of an existing load balancer
	removeBalancer
)

// wanted reports whether a Service should have a load balancer from this cloud.
func wanted(s *corev1.Service) bool {
	return s.Spec.Type == corev1.ServiceTypeLoadBalancer && s.Spec.LoadBalancerClass == nil && s.DeletionTimestamp == nil
}

// leftover reports whether a Service may still have a load balancer that it should not have.
func leftover(s *corev1.Service) bool {
	return slices.Contains(s.Finalizers, Cleanup) && (s.DeletionTimestamp != nil || s.Spec.Type != corev1.ServiceTypeLoadBalancer)
}

func concerned(s *corev1.Service) bool { return wanted(s) || leftover(s) }

// next decides the action for a Service. made is nil if no load balancer is known.
func next(s *corev1.Service, made *balancer, nodes []*corev1.Node) balancerStep {
	switch {
	case leftover(s):
		return removeBalancer
	case !wanted(s):
		return keepBalancer
	case made == nil || !made.complete || !alike(made.service, s):
		return makeBalancer
	case !slices.Equal(made.nodes, identities(nodes)):
		return updateNodes
	}
	return keepBalancer
}

// alike reports whether two states of a Service need the same load balancer. The cloud does not see which pods are behind it.
func alike(a, b *corev1.Service) bool {
	outside := func(s *corev1.Service) corev1.ServiceSpec {
		spec := s.Spec
		spec.Selector, spec.PublishNotReadyAddresses, spec.InternalTrafficPolicy, spec.TrafficDistribution = nil, false, nil, nil
		return spec
	}
	return tracing.SameAnnotations(a.Annotations, b.Annotations) && equality.Semantic.DeepEqual(outside(a), outside(b))
}

// identities returns the values by which the cloud identifies the nodes.
func identities(nodes []*corev1.Node) []string {
	out := make([]string, 0, len(nodes))
	for _, n := range nodes {
		out = append(out, n.Name+" "+n.Spec.ProviderID)
	}
	slices.Sort(out)
	return out
}

// serves reports whether a node belongs behind load balancers: it is not being removed, is known to the cloud, and is not excluded by its
// label. Source: KEP-3458.
func serves(n *corev1.Node, onlyReady bool) bool {
	if excluded, ok := n.Labels[corev1.LabelNodeExcludeBalancers]; ok {
		if yes, err := strconv.ParseBool(excluded); err != nil || yes {
			return false
		}
	}
	return n.DeletionTimestamp == nil && taint(n, Leaving) == nil && taint(n, Uninitialized) == nil && (!onlyReady || controller.NodeReady(n))
}
