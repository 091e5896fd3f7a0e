// Package networkpolicy enforces NetworkPolicies with nftables, and explains why one pod can or cannot reach another.
//
//	enforcer, err := networkpolicy.New(networkpolicy.Config{})
//	node := keelson.NodeConfig{Name: "rack-1", Runtime: containers, NetworkPolicy: enforcer}
//
// It supports ingress and egress rules, pod and namespace selectors, ipBlock, named ports and port ranges, for TCP, UDP and SCTP
// over IPv4 and IPv6. Each node filters the traffic of its own pods, after Services have been translated to endpoints. It works with
// any network plugin whose traffic passes through the node's netfilter hooks, and with every kernel dataplane. The userspace dataplane
// opens its connections from the node, and so bypasses policies.
//
// Keelson's DNS server is not a pod, but egress rules treat it as one in kube-system, with the label k8s-app: kube-dns and the ports dns
// (53/UDP) and dns-tcp (53/TCP), even if it listens on another port. That opens no other port of its machine.
//
// # Guarantees
//
// The kubelet calls [Enforcer.Admit] before it starts a container, so a new pod is never open, not even briefly. Other nodes allow its
// traffic once they have seen its address in the pod's status. The rules are replaced atomically. They stay in place while the
// program or the control plane is down, and are restored within a minute if another program deletes them.
//
// # Limits
//
// As in Kubernetes, a pod can always reach itself and its own node, and be reached from them. Pods with hostNetwork count as their
// node: no policy isolates them, and only an ipBlock matches them. Established connections outlive a change of policy. Pods are
// identified by IP address, so deny untrusted pods the capability NET_RAW.
//
// Packets between pods that do not carry the pods' own addresses cannot be matched with a policy. On a bridge that has an isolated pod,
// IPv6 link-local traffic between any two pods is therefore dropped. So are broadcasts and multicasts, if the pod is isolated for ingress.
package networkpolicy
