package builtin

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TopologyLabels tells pods by labels in which zone and region their node is, when they are assigned to it or created there. c must be able to
// get Nodes; one that does not exist tells nothing. Source: KEP 4742.
func TopologyLabels(c client.Client) admission.Plugin {
	nodes := client.For(c, kind.Node)
	return admission.Plugin{Name: "TopologyLabels", Mutate: func(ctx context.Context, r *admission.Request) error {
		name := ""
		switch obj := r.Object.(type) {
		case *corev1.Binding:
			if r.Subresource == "binding" && obj.Target.Kind == "Node" {
				name = obj.Target.Name
			}
		case *corev1.Pod:
			if r.Verb == client.Create && r.Subresource == "" {
				name = obj.Spec.NodeName
			}
		}
		if name == "" {
			return nil
		}
		node, err := nodes.Get(ctx, "", name, client.Cached())
		if apierrors.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, key := range []string{corev1.LabelTopologyZone, corev1.LabelTopologyRegion} {
			value, ok := node.Labels[key]
			if !ok {
				continue
			}
			labels := r.Object.GetLabels()
			if labels == nil {
				labels = make(map[string]string, 2)
			}
			labels[key] = value
			r.Object.SetLabels(labels)
		}
		return nil
	}}
}
