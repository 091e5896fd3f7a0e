// Package podnetwork connects the pods of machines that are on one network, where nodes have ranges of addresses (package nodeipam, or
// kube-controller-manager's --allocate-node-cidrs):
//
//	network, err := podnetwork.New(podnetwork.Config{CNIDir: "/etc/cni/net.d"})
//	err = network.Run(ctx, c, "rack-1") // until ctx ends; keelson.NodeConfig.Network does it for a node
//
// On each machine it writes a CNI configuration, by which the container runtime gives pods addresses of the node's range on a bridge, and keeps a route
// to each other node's range, through that node's InternalIP. Pods reach one another without translation; what they send elsewhere has the machine's own
// address. The CNI plugins bridge, host-local and portmap have to be installed, and machines must reach each other without a router in between: for
// other networks use flannel or another plugin, and not this package.
//
// When a pod gets an address, its MAC address is announced to the node and to the node's other pods, which may still hold that of an earlier pod. When
// a node is registered again and gets another pod CIDR, the pods that still run in the old one are deleted.
//
// It needs Linux and root; masquerading needs the nft program. Routes and rules stay when Run ends, so that pods stay connected; Remove takes them away.
package podnetwork
