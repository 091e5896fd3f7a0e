package placement

import (
	"crypto/sha256"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"
)

// Complete adds what a kubelet would have set on a Node, and what samples often lack: its labels, an address and a capacity.
func Complete(node *corev1.Node) {
	defaults := labels.Set{corev1.LabelHostname: node.Name, corev1.LabelOSStable: "linux", corev1.LabelArchStable: "amd64"}
	node.Labels = labels.Merge(defaults, node.Labels)
	status := &node.Status
	if !slices.ContainsFunc(status.Addresses, func(a corev1.NodeAddress) bool { return a.Type == corev1.NodeInternalIP }) {
		status.Addresses = append(status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: addressOf(node.Name)})
	}
	if len(status.Capacity) == 0 {
		status.Capacity = corev1.ResourceList{
			corev1.ResourceCPU:    resource.MustParse("1000"),
			corev1.ResourceMemory: resource.MustParse("4Ti"),
			corev1.ResourcePods:   resource.MustParse("10000"),
		}
	}
	if len(status.Allocatable) == 0 {
		status.Allocatable = status.Capacity.DeepCopy()
	}
}

// addressOf returns an address in 100.64.0.0/10. It depends only on the name, so that runs agree whatever the order of their Nodes.
func addressOf(name string) string {
	sum := sha256.Sum256([]byte(name))
	return netip.AddrFrom4([4]byte{100, 64 + sum[0]%64, sum[1], 1 + sum[2]%254}).String()
}
