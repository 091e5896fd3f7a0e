// Package nftables is a dataplane in the Linux kernel: connections to Services are sent to a backend by nftables' NAT,
// and no packet of theirs passes through this process. It needs root (CAP_NET_ADMIN) and the nft program.
//
// Everything stands in one table of family inet, named keelson unless Config says otherwise. Two maps per family lead
// from address, protocol and port to a chain per Service port (cluster IPs and node ports), which chooses among one
// chain per backend; Services without backends stand in a third map, whose connections are rejected or dropped, and so
// are those to a port that a cluster IP does not have. Lookup takes the same time however many Services there are.
//
//	dp, err := nftables.New(nftables.Config{})
//
// # Transactions
//
// Each Apply is one nft transaction of the difference to what the kernel has: chains of Services that did not change
// are not touched. The first Apply, and one after a failure or a flush of the ruleset, replaces the whole table in one
// transaction. Connections live in conntrack and survive all of that; a backend that has left gets no new ones. UDP flows
// to it are taken out of conntrack, so that clients that keep their port move too.
//
// # Addresses
//
// Connections to node ports and external addresses are masqueraded, unless the rule is restricted to local backends, as
// are those that a backend makes to itself through its Service; with Config.PodCIDRs also those to cluster IPs from
// outside of the pods. What this node, or a pod of PodCIDRs, sends to an outside address is not restricted to local
// backends. Forwarding has to be enabled on the machine (net.ipv4.ip_forward), and other tables have to let it through: one
// that drops, such as Docker's, has the last word.
//
// Config.PodInterface has the same effect as PodCIDRs. The first Apply also sets kube-proxy's conntrack limit and TCP
// timeouts, where the kernel's defaults apply, and turns on nf_conntrack_tcp_be_liberal.
//
// Node ports are there on all addresses of the machine, but on 127.0.0.1 and ::1 only for backends that have loopback
// addresses themselves: Linux lets nothing from there to others.
//
// # Affinity
//
// Each backend has a set of the clients that stay with it, whose entries time out in the kernel. Replacing the whole
// table forgets them.
//
// # Lifetime
//
// Close leaves the rules, so that traffic survives the agent; Remove takes them away. On other systems than Linux, New is an
// error.
package nftables
