package nodeipam

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// Config configures the node IPAM controller. Ranges is required.
type Config struct {
	// Ranges holds the cluster CIDRs: either one, or one IPv4 and one IPv6 CIDR for dual-stack. A node's spec.podCIDR
	// is allocated from the first.
	Ranges []netip.Prefix

	// IPv4Bits and IPv6Bits are the prefix lengths of a node's CIDRs. Zero means 24 and 64, respectively. A cluster
	// CIDR can be divided into at most 65,536 node CIDRs.
	IPv4Bits, IPv6Bits int

	// Reserved lists CIDRs that are never allocated to a node, such as the Service CIDR if it lies within one of
	// Ranges.
	Reserved []netip.Prefix
}

// Validate returns an error if the configuration is invalid. [New] performs the same checks.
func (c *Config) Validate() error {
	_, err := c.pools()
	return err
}

func (c *Config) pools() ([]pool, error) {
	sameFamily := len(c.Ranges) == 2 && c.Ranges[0].Addr().Is4() == c.Ranges[1].Addr().Is4()
	if len(c.Ranges) == 0 || len(c.Ranges) > 2 || sameFamily {
		return nil, fmt.Errorf("nodeipam: Config.Ranges: %v, want one range, or one of IPv4 and one of IPv6", c.Ranges)
	}
	var out []pool
	for i, r := range c.Ranges {
		if !r.IsValid() || r.Addr().Is4In6() {
			return nil, fmt.Errorf("nodeipam: Config.Ranges[%d]: %s, want a prefix such as 10.244.0.0/16", i, r)
		}
		field, bits := "IPv4Bits", cmp.Or(c.IPv4Bits, 24)
		if r.Addr().Is6() {
			field, bits = "IPv6Bits", cmp.Or(c.IPv6Bits, 64)
		}
		if bits < r.Bits() || bits > r.Bits()+maxBlocks || bits > r.Addr().BitLen() {
			return nil, fmt.Errorf("nodeipam: Config.%s: nodes would get a /%d of %s, want /%d to /%d", field, bits, r, r.Bits(), min(r.Bits()+maxBlocks, r.Addr().BitLen()))
		}
		out = append(out, pool{r.Masked(), bits})
	}
	return out, nil
}

type reconciler struct {
	client   client.Client
	nodes    *controller.Informer[*corev1.Node]
	recorder *controller.Recorder
	pools    []pool
	reserved []netip.Prefix
	next     []int // the block to try first, for each pool; owned by the single worker
}

// New registers the node IPAM controller with m.
func New(m *controller.Manager, cfg Config) error {
	if m == nil {
		return errors.New("nodeipam: the manager is nil")
	}
	pools, err := cfg.pools()
	if err != nil {
		return err
	}
	r := &reconciler{
		client: m.Client(), nodes: controller.InformerFor(m, kind.Node), recorder: m.Recorder("cidrAllocator"),
		pools: pools, reserved: slices.Clone(cfg.Reserved), next: make([]int, len(pools)),
	}
	_, err = controller.New(m, "nodeipam", r, controller.Config{Workers: 1},
		controller.For(kind.Node, controller.Where(func(_, now *corev1.Node) bool { return now != nil && len(now.Spec.PodCIDRs) == 0 })),
		controller.Watches(kind.Node, r.waiting, controller.Where(func(_, now *corev1.Node) bool { return now == nil })))
	return err
}

// waiting returns the nodes without a CIDR, which are reconciled when another node is deleted.
func (r *reconciler) waiting(*corev1.Node) []controller.Key {
	var out []controller.Key
	for _, n := range r.nodes.List() {
		if len(n.Spec.PodCIDRs) == 0 {
			out = append(out, controller.KeyOf(n))
		}
	}
	return out
}

// Reconcile implements controller.Reconciler for a node.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	node, ok := r.nodes.Get("", key.Name)
	if !ok || node.DeletionTimestamp != nil || len(node.Spec.PodCIDRs) > 0 {
		return controller.Result{}, nil
	}
	taken := taken(r.nodes.List(), r.reserved)
	var ranges []string
	next := slices.Clone(r.next)
	for i, p := range r.pools {
		at, ok := p.free(taken, r.next[i])
		if !ok {
			r.recorder.Event(node, corev1.EventTypeWarning, "CIDRNotAvailable", "Node %s has no range for its pods: all of %s is given out", node.Name, p.whole)
			return controller.Result{}, nil // until another node is deleted
		}
		ranges = append(ranges, p.block(at).String())
		next[i] = at + 1
	}
	written, err := client.For(r.client, kind.Node).Mutate(ctx, "", node.Name, func(now *corev1.Node) error {
		if now.UID == node.UID && len(now.Spec.PodCIDRs) == 0 {
			now.Spec.PodCIDR, now.Spec.PodCIDRs = ranges[0], ranges
		}
		return nil
	})
	if err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	r.next = next
	return controller.Result{}, r.nodes.WaitWrite(ctx, written) // the next node must not get the same CIDR
}

// taken returns the CIDRs that cannot be allocated: those of nodes, and the reserved ones.
func taken(nodes []*corev1.Node, reserved []netip.Prefix) []netip.Prefix {
	out := slices.Clone(reserved)
	for _, n := range nodes {
		for _, text := range n.Spec.PodCIDRs {
			if p, err := netip.ParsePrefix(text); err == nil {
				out = append(out, p)
			}
		}
	}
	return out
}
