package podset

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
)

// Placed looks up pods by node name, using an index on the shared pod informer. Create it with [PlacedIn] before the
// informer runs.
type Placed struct {
	informer *controller.Informer[*corev1.Pod]
}

const nodeIndex = "controller/node"

// PlacedIn adds the node name index to the informer. Multiple callers share the same index.
func PlacedIn(pods *controller.Informer[*corev1.Pod]) (Placed, error) {
	err := pods.AddIndex(nodeIndex, func(p *corev1.Pod) []string {
		if p.Spec.NodeName == "" {
			return nil
		}
		return []string{p.Spec.NodeName}
	})
	return Placed{pods}, err
}

// On returns the pods assigned to a node, sorted by name. The caller may modify the slice.
func (p Placed) On(node string) []*corev1.Pod { return p.informer.ByIndex(nodeIndex, node) }

// KeysOn returns the keys of the pods assigned to n. Use it as the mapping function of [Watches] for Nodes.
func (p Placed) KeysOn(n *corev1.Node) []controller.Key {
	var keys []controller.Key
	for _, pod := range p.On(n.Name) {
		keys = append(keys, controller.KeyOf(pod))
	}
	return keys
}
