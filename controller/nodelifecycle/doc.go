// Package nodelifecycle notices nodes that went silent, keeps the taints that say what is wrong with a node, and
// evicts pods that don't tolerate a NoExecute taint.
//
//	err := nodelifecycle.New(manager, nodelifecycle.Config{})
//
// # Silence
//
// A node lives as long as its Lease in kube-node-lease is renewed or its conditions carry new heartbeat times. What
// counts is when this process saw the change, by its own clock; times that others wrote are only compared for being
// different. A node that has been silent for Config.GracePeriod gets the status Unknown for its conditions, and its
// pods the condition Ready=False. Before that the server is asked once more, so that a watch that hangs does not turn
// nodes Unknown. Whoever starts to watch gives each node a whole period. The node's agent sets the conditions again
// when it is back.
//
// # Taints
//
// Ready=False gives node.kubernetes.io/not-ready, Unknown node.kubernetes.io/unreachable: NoSchedule, and NoExecute
// with the time. A node that has not said yet that it is ready has not-ready:NoSchedule. Pressure conditions,
// NetworkUnavailable and spec.unschedulable have their own taints. These are this controller's; all others stay as
// they are, except that a NoExecute taint without a time is given one.
//
// # Eviction
//
// A pod that does not tolerate a NoExecute taint of its node is deleted at once; one that tolerates it for some
// seconds, that long after the taint (or the pod, if it is younger) came; the earliest counts. A restart continues
// from the taint's time; if that time ran out meanwhile, an unhealthy node gets one Config.GracePeriod to report first. Setting
// the clock does not change a wait that has begun. If the taint goes before, the pod stays. Deletions have
// the pod's grace period and share one rate limit.
//
// # Many at once
//
// The NoExecute taints for silence and trouble come to one node after the other, by rates for each zone (the labels
// topology.kubernetes.io/region and zone). When most nodes of a zone are ill and some are not, next to none gets them: it is
// rather the network. When no node of the cluster is well, this control plane is cut off: the taints are taken away, pods
// stay, and after the first node is back all others have a whole period to report. So it is in a cluster whose only node
// is gone: delete the Node to have its pods elsewhere. Nodes with the label node.kubernetes.io/exclude-disruption are not counted.
package nodelifecycle
