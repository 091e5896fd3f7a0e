package keelson

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/node/staticpod"
	"github.com/keelson-dev/keelson/kubelet"
)

// PolicyEnforcer enforces NetworkPolicies on a node; see package proxy/networkpolicy.
type PolicyEnforcer interface {
	Network

	// Admit returns once the policies are in force for a pod. None of its containers starts before.
	Admit(ctx context.Context, pod *corev1.Pod) error
}

// enforcingLabel marks the nodes that have a PolicyEnforcer.
const enforcingLabel = "keelson.dev/network-policy"

// kubeletConfig returns Kubelet with what the other fields imply.
func (n *NodeConfig) kubeletConfig() kubelet.Config {
	cfg := n.Kubelet
	if n.StaticPodPath != "" {
		cfg.StaticPods = staticpod.NewSource(n.StaticPodPath, n.Name).Pods
	}
	if n.NetworkPolicy != nil {
		cfg.AdmitPod, cfg.Labels = n.NetworkPolicy.Admit, map[string]string{enforcingLabel: "enforced"}
		maps.Copy(cfg.Labels, n.Kubelet.Labels)
	}
	return cfg
}

// authorizeEnforcers lets nodes read what they need to enforce NetworkPolicies.
func authorizeEnforcers(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	needed := a.Group == "" && (a.Resource == "pods" || a.Resource == "namespaces") || a.Group == "networking.k8s.io" && a.Resource == "networkpolicies"
	return authz.Decision{Allowed: needed && a.Subresource == "" && (a.Verb == "list" || a.Verb == "watch") && slices.Contains(a.User.Groups, authn.GroupNodes)}, nil
}

// warnUnenforced warns the author of a NetworkPolicy about Keelson nodes that do not enforce it.
func (c *Cluster) warnUnenforced() admission.Plugin {
	return admission.Plugin{Name: "NetworkPolicyWarning", Validate: func(ctx context.Context, r *admission.Request) error {
		if r.Object == nil || r.Verb == client.Delete || !r.Kind.Is(kind.NetworkPolicy.Kind()) || !c.core.Serves("nodes") {
			return nil
		}
		nodes, err := client.For(c.core.As("apiserver"), kind.Node).List(ctx, client.Cached())
		if err != nil {
			r.Warnings = append(r.Warnings, "cannot check whether nodes enforce this policy: "+err.Error())
		}
		var processes, others []string
		for _, node := range nodes.Items {
			switch info := node.Status.NodeInfo; {
			case strings.HasPrefix(info.ContainerRuntimeVersion, "keelson-process:"):
				processes = append(processes, node.Name)
			case strings.HasSuffix(info.KubeletVersion, "+keelson") && node.Labels[enforcingLabel] == "":
				others = append(others, node.Name)
			}
		}
		if len(processes) > 0 {
			r.Warnings = append(r.Warnings, fmt.Sprintf("this policy is not enforced on %s: pods that are processes share their machine's network", nodeNames(processes)))
		}
		if len(others) > 0 {
			r.Warnings = append(r.Warnings, fmt.Sprintf("this policy is not enforced on %s, unless a network plugin does it: set NodeConfig.NetworkPolicy", nodeNames(others)))
		}
		return nil
	}}
}

func nodeNames(names []string) string {
	if len(names) == 1 {
		return "node " + names[0]
	}
	return fmt.Sprintf("%d nodes, such as %s", len(names), names[0])
}
