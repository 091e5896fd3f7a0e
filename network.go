package keelson

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"os"
	goruntime "runtime"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/kubernetes"
	"github.com/keelson-dev/keelson/internal/kubernetes/embeddednet"
	"github.com/keelson-dev/keelson/internal/node/staticpod"
	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/kubelet"
)

// reservesNetwork reports whether the embedded network needs a prefix. Elsewhere than on Linux, pods share one address.
func (c *Cluster) reservesNetwork() bool { return c.cfg.EmbeddedNetwork && goruntime.GOOS == "linux" }

// prepareMachine finds the directory for nodes, and takes the embedded network of an earlier start. That waits for the previous process
// to exit, so it comes before the store is opened, and is undone after the store is closed.
func (c *Cluster) prepareMachine(ctx context.Context) (err error) {
	c.dir = coreOf(c).Dir
	if c.dir == "" && (len(c.cfg.Nodes) > 0 || c.cfg.EmbeddedNetwork) { // otherwise a node that comes later brings its own
		if c.dir, err = os.MkdirTemp("", "keelson-"); err != nil {
			return fmt.Errorf("a temporary directory for nodes: %w", err)
		}
		coreOf(c).Defer(func() error { return files.RemoveAll(c.dir) })
	}
	if c.reservesNetwork() {
		coreOf(c).Defer(func() error { return c.network.Close() }) // chooseServiceCIDRs may set it
		c.network, err = embeddednet.Reopen(ctx, c.cfg.DataDir)
	}
	return err
}

// chooseServiceCIDRs takes the Service CIDRs from the Config, the embedded network or the store. It reserves an embedded network
// if no earlier start has left one.
func (c *Cluster) chooseServiceCIDRs(ctx context.Context) (err error) {
	var stored systemobjects.ServiceCIDRs
	if c.cfg.Member == nil && !c.cfg.ServiceRange.IsValid() || c.reservesNetwork() { // a member cannot read before it has quorum
		stored = systemobjects.StoredServiceCIDRs(ctx, coreOf(c).Store)
	}
	if c.reservesNetwork() && c.network == nil {
		if c.network, err = embeddednet.Reserve(ctx, c.cfg.DataDir, stored.Primary); err != nil {
			return err
		}
	}
	cidrs := systemobjects.ServiceCIDRs{Primary: kubernetes.DefaultServiceCIDR()}
	switch {
	case c.cfg.ServiceRange.IsValid():
		cidrs.Primary = c.cfg.ServiceRange.Masked()
	case c.network != nil:
		cidrs.Primary = c.network.Services()
	case stored.Primary.IsValid() && !stored.Primary.Addr().IsLoopback():
		cidrs = stored
	}
	if c.cfg.SecondaryServiceRange.IsValid() {
		cidrs.Secondary = c.cfg.SecondaryServiceRange.Masked()
	}
	if err := checkFamilies(cidrs.Primary, c.cfg.SecondaryServiceRange); err != nil {
		return err
	}
	return coreOf(c).SetServiceCIDRs(ctx, cidrs)
}

// checkServiceRanges validates ServiceRange and SecondaryServiceRange.
func (c *Config) checkServiceRanges() error {
	for i, cidr := range []netip.Prefix{c.ServiceRange, c.SecondaryServiceRange} {
		field := []string{"ServiceRange", "SecondaryServiceRange"}[i]
		switch {
		case !cidr.IsValid():
		case cidr.Addr().Is4In6() || cidr.Bits() > cidr.Addr().BitLen()-2:
			return fmt.Errorf("keelson: %s: %s, want an IPv4 prefix of at most 30 bits or an IPv6 prefix of at most 126 bits", field, cidr)
		case cidr.Addr().Is6() && c.Proxy != nil && c.Proxy.Dataplane == nil:
			return fmt.Errorf("keelson: %s: %s: the embedded network is IPv4 only: set Proxy.Dataplane to a kernel dataplane", field, cidr)
		}
	}
	if err := checkFamilies(c.ServiceRange, c.SecondaryServiceRange); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	return nil
}

func checkFamilies(primary, secondary netip.Prefix) error {
	if primary.IsValid() && secondary.IsValid() && primary.Addr().Is4() == secondary.Addr().Is4() {
		return fmt.Errorf("SecondaryServiceRange: %s, want the other IP family than that of the primary Service CIDR %s", secondary, primary)
	}
	return nil
}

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
		if r.Object == nil || r.Verb == client.Delete || !r.Kind.Is(kind.NetworkPolicy.Kind()) || !coreOf(c).Serves("nodes") {
			return nil
		}
		nodes, err := client.For(coreOf(c).As("apiserver"), kind.Node).List(ctx, client.Cached())
		if err != nil {
			r.Warnings = append(r.Warnings, "cannot check whether nodes enforce this policy: "+err.Error())
		}
		var processes, others []string
		for _, node := range nodes.Items {
			switch info := node.Status.NodeInfo; {
			case strings.HasPrefix(info.ContainerRuntimeVersion, "keelson-process:"):
				processes = append(processes, node.Name)
			case strings.HasSuffix(info.KubeletVersion, "+keelson") && !enforcesPolicies(node):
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

// enforcesPolicies reports whether a node has a PolicyEnforcer, or a network plugin that is known to be one and reports that it runs.
func enforcesPolicies(node *corev1.Node) bool {
	return node.Labels[enforcingLabel] != "" || slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeNetworkUnavailable && (c.Reason == "CalicoIsUp" || c.Reason == "CiliumIsUp")
	})
}

func nodeNames(names []string) string {
	if len(names) == 1 {
		return "node " + names[0]
	}
	return fmt.Sprintf("%d nodes, such as %s", len(names), names[0])
}
