// Package nodeipam implements the node IPAM controller. It allocates a pod CIDR to each node and records it in
// spec.podCIDR and spec.podCIDRs, as kube-controller-manager does with --allocate-node-cidrs:
//
//	err := nodeipam.New(manager, nodeipam.Config{Ranges: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}})
//
// In a dual-stack configuration, each node gets one CIDR per IP family. A node's CIDRs never change, including CIDRs
// that it was created with. When the node is deleted, its CIDRs are released; allocation is round-robin, to delay their
// reuse. If no CIDR is available, the node gets an event, and is allocated a CIDR as soon as another node is deleted.
//
// The controller only records the CIDRs. Pod IP addresses are assigned by the node's network plugin, such as package
// kubelet/podnetwork or flannel.
package nodeipam
