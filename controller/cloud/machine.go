package cloud

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// providedAddress is the annotation in which a kubelet lists the addresses that it was configured to use, separated by commas.
const providedAddress = "alpha.kubernetes.io/provided-node-ip"

// news is how long a cloud may take to know an instance that has just registered as a node.
const news = time.Minute

// gone reports whether to delete a node whose instance does not exist. A ready node has an instance, whatever the cloud reports, unless
// that instance was removed on purpose. A node with neither a provider ID nor the Uninitialized taint does not belong to the cloud.
func gone(n *corev1.Node, now elapsed.Instant) bool {
	if controller.NodeReady(n) && taint(n, Leaving) == nil {
		return false
	}
	return n.Spec.ProviderID != "" || (taint(n, Uninitialized) != nil && now.Since(n.CreationTimestamp.Time) >= news)
}

// describe updates a node from its instance, except for the addresses.
func describe(n *corev1.Node, m *Instance) {
	off := taint(n, Shutdown) != nil // until the kubelet is back
	switch {
	case controller.NodeReady(n):
		off = false
	case m.Shutdown:
		off = true
	}
	fresh := taint(n, Uninitialized) != nil || n.Spec.ProviderID == ""
	has := taint(n, Shutdown) != nil
	if fresh || (has && !off) {
		n.Spec.Taints = slices.DeleteFunc(slices.Clone(n.Spec.Taints), func(t corev1.Taint) bool {
			return t.Key == Uninitialized || (t.Key == Shutdown && !off)
		})
	}
	if off && !has {
		n.Spec.Taints = append(slices.Clone(n.Spec.Taints), corev1.Taint{Key: Shutdown, Effect: corev1.TaintEffectNoSchedule})
	}
	if n.Spec.ProviderID == "" {
		n.Spec.ProviderID = m.ProviderID // immutable once it is set
	}
	if !fresh {
		return
	}
	labels := map[string]string{}
	for _, l := range []struct{ value, key, old string }{
		{m.Type, corev1.LabelInstanceTypeStable, corev1.LabelInstanceType},
		{m.Zone, corev1.LabelTopologyZone, corev1.LabelFailureDomainBetaZone},
		{m.Region, corev1.LabelTopologyRegion, corev1.LabelFailureDomainBetaRegion},
	} {
		if l.value != "" {
			labels[l.key], labels[l.old] = l.value, l.value
		}
	}
	for key, value := range m.Labels {
		if _, has := n.Labels[key]; !has && !reserved(key) {
			labels[key] = value
		}
	}
	if len(labels) > 0 {
		all := maps.Clone(n.Labels)
		if all == nil {
			all = map[string]string{}
		}
		maps.Copy(all, labels)
		n.Labels = all
	}
}

// reserved reports whether a label is reserved for Kubernetes.
func reserved(key string) bool {
	prefix, _, ok := strings.Cut(key, "/")
	return ok && slices.ContainsFunc([]string{"kubernetes.io", "k8s.io"}, func(d string) bool {
		return prefix == d || strings.HasSuffix(prefix, "."+d)
	})
}

// addressesOf returns the desired addresses of a node: those of the instance, and the host name from the kubelet. The addresses that the
// kubelet was configured to use come first, and exclude others of their type. Source: Kubernetes, KEP-3705 and --node-ip.
func addressesOf(n *corev1.Node, m *Instance) ([]corev1.NodeAddress, error) {
	if len(m.Addresses) == 0 {
		return n.Status.Addresses, nil
	}
	out := slices.Clone(m.Addresses)
	if provided := n.Annotations[providedAddress]; provided != "" {
		var first []corev1.NodeAddress
		for text := range strings.SplitSeq(provided, ",") {
			ip, err := netip.ParseAddr(strings.TrimSpace(text))
			if err != nil {
				return nil, fmt.Errorf("annotation %s: %q, want addresses with commas: %w", providedAddress, provided, err)
			}
			found := len(first)
			for _, a := range m.Addresses {
				if has, err := netip.ParseAddr(a.Address); err == nil && has == ip {
					first = append(first, a)
				}
			}
			if found == len(first) {
				return nil, fmt.Errorf("annotation %s: the machine has no address %s", providedAddress, ip)
			}
		}
		out = append(first, slices.DeleteFunc(out, func(a corev1.NodeAddress) bool {
			return slices.ContainsFunc(first, func(f corev1.NodeAddress) bool { return f.Type == a.Type })
		})...)
	}
	hostname := func(a corev1.NodeAddress) bool { return a.Type == corev1.NodeHostName }
	if i := slices.IndexFunc(n.Status.Addresses, hostname); i >= 0 && !slices.ContainsFunc(out, hostname) {
		out = append(out, n.Status.Addresses[i])
	}
	return out, nil
}
