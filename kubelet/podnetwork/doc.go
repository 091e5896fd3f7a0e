// Package podnetwork sets up the pod network for nodes that share a layer 2 network. Each node must have a pod CIDR,
// allocated by package nodeipam or by kube-controller-manager with --allocate-node-cidrs.
//
//	network, err := podnetwork.New(podnetwork.Config{CNIDir: "/etc/cni/net.d"})
//	err = network.Run(ctx, c, "rack-1") // blocks until ctx is done; keelson.NodeConfig.Network does this for a node
//
// On each node, the package writes a CNI configuration with which the container runtime attaches pods to a bridge and
// assigns them addresses from the node's pod CIDR. It also maintains a route to every other node's pod CIDR through
// that node's InternalIP. Traffic between pods is not translated; traffic from pods to other destinations is
// masqueraded to the node's address.
//
// It also prepares the machine. It turns on IP forwarding and br_netfilter, and gives pods the MTU of the node's
// interface. If the policy of the iptables chain FORWARD is DROP, as with Docker or ufw, it appends rules that accept
// the pods' traffic. It cannot open other nftables firewalls, such as firewalld, and logs a warning if it finds one.
//
// In a dual-stack cluster, each node needs an InternalIP of both families.
//
// The bridge, host-local and portmap CNI plugins must be installed, and nodes must reach each other without a router in
// between. On other networks, use flannel or another network plugin instead.
//
// When a pod gets an address, its MAC address is announced to the node and to the node's other pods, which may still
// hold that of an earlier pod. When a node registers again and gets another pod CIDR, the pods that still run in the old
// one are deleted.
//
// The package requires Linux, root privileges and, for masquerading, the nft command. Routes and rules remain in place
// when [Network.Run] returns, so that pods stay connected. [Network.Remove] deletes them.
package podnetwork
