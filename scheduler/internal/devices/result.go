package devices

import (
	"slices"
	"uuid"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// results returns the allocation result of each claim.
func (s *search) results() []resourcev1.AllocationResult {
	out := make([]resourcev1.AllocationResult, len(s.claims))
	for i, claim := range s.claims {
		var own []taking
		var wishes []*wish
		for _, t := range s.taken {
			if t.wish.claim != i {
				continue
			}
			own = append(own, t)
			if !slices.Contains(wishes, t.wish) {
				wishes = append(wishes, t.wish)
			}
			out[i].Devices.Results = append(out[i].Devices.Results, t.result())
		}
		out[i].Devices.Config = configuration(claim, wishes)
		out[i].NodeSelector = nodesOf(own, s.node)
	}
	return out
}

func (t *taking) result() resourcev1.DeviceRequestAllocationResult {
	r := resourcev1.DeviceRequestAllocationResult{
		Request: t.wish.name, Driver: t.id.Driver, Pool: t.id.Pool, Device: t.id.Device, Tolerations: t.wish.tolerations,
		SkipNodeOperations: t.slice.Spec.SkipNodeOperations,
	}
	if t.wish.admin {
		r.AdminAccess = new(true)
	}
	if t.shares != nil {
		r.ShareID = new(types.UID(uuid.NewV4().String()))
		if len(t.shares) > 0 {
			r.ConsumedCapacity = t.shares
		}
	}
	return r
}

// configuration returns the configuration for the drivers: that of the classes, and then that of the claim, which so takes precedence.
func configuration(claim *resourcev1.ResourceClaim, wishes []*wish) []resourcev1.DeviceAllocationConfiguration {
	var out []resourcev1.DeviceAllocationConfiguration
	var classes []string
	for _, w := range wishes {
		if slices.Contains(classes, w.class.Name) {
			continue
		}
		classes = append(classes, w.class.Name)
		var of []string
		for _, other := range wishes {
			if other.class.Name == w.class.Name {
				of = append(of, other.name)
			}
		}
		for _, c := range w.class.Spec.Config {
			out = append(out, resourcev1.DeviceAllocationConfiguration{Source: resourcev1.AllocationConfigSourceClass, Requests: of, DeviceConfiguration: c.DeviceConfiguration})
		}
	}
	for _, c := range claim.Spec.Devices.Config {
		if len(c.Requests) == 0 || slices.ContainsFunc(wishes, func(w *wish) bool {
			return slices.Contains(c.Requests, w.name) || slices.Contains(c.Requests, w.request)
		}) {
			out = append(out, resourcev1.DeviceAllocationConfiguration{Source: resourcev1.AllocationConfigSourceClaim, Requests: c.Requests, DeviceConfiguration: c.DeviceConfiguration})
		}
	}
	return out
}

// nodesOf selects the nodes that can use all devices of a claim. Nil means all nodes.
func nodesOf(own []taking, node *corev1.Node) *corev1.NodeSelector {
	var term corev1.NodeSelectorTerm
	merge := func(into *[]corev1.NodeSelectorRequirement, from []corev1.NodeSelectorRequirement) {
		for _, r := range from {
			if !slices.ContainsFunc(*into, func(has corev1.NodeSelectorRequirement) bool {
				return has.Key == r.Key && has.Operator == r.Operator && slices.Equal(has.Values, r.Values)
			}) {
				*into = append(*into, r)
			}
		}
	}
	for _, t := range own {
		name, selector := t.slice.Spec.NodeName, t.slice.Spec.NodeSelector
		if deref(t.slice.Spec.PerDeviceNodeSelection) {
			name, selector = t.NodeName, t.NodeSelector
		}
		if name != nil || deref(t.BindsToNode) {
			return &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{{
				Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node.Name},
			}}}}}
		}
		if selector != nil && len(selector.NodeSelectorTerms) > 0 { // the API server allows only one term
			merge(&term.MatchFields, selector.NodeSelectorTerms[0].MatchFields)
			merge(&term.MatchExpressions, selector.NodeSelectorTerms[0].MatchExpressions)
		}
	}
	if len(term.MatchFields)+len(term.MatchExpressions) == 0 {
		return nil
	}
	return &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{term}}
}
