// Package cloud connects a cluster with the cloud that its machines are in. An application writes a Provider, which implements those
// of these interfaces that its cloud has:
//
//	Instances      new nodes learn who and where they are; nodes whose machine is gone leave
//	LoadBalancers  Services of type LoadBalancer get addresses
//	Routes         the cloud's network knows which node has which pods
//	NodeGroups     groups of machines grow when pods don't fit, and shrink when they are idle
//
// New registers a controller for each part:
//
//	err := cloud.New(manager, cloud.Config{Provider: mine})
//
// They do what kube-controller-manager's cloud controllers and cluster-autoscaler do, with the same finalizer, taints, labels, annotations
// and reasons of events, so that tools and manifests for those work.
//
// # Calls to the cloud
//
// Each call says what shall be, not what to change, and comes again when its answer was lost, after a restart, and with a back-off after an
// error: it must do nothing when there is nothing left to do. What is not known any more after a restart is asked again. Calls for different
// Services and nodes come side by side, those about routes and about groups one after another. A call's context ends after Config.Timeout.
// Objects in arguments are shared and read-only.
//
// # Groups of nodes
//
// Whether a pod would fit a machine that does not exist yet is the scheduler's to say. Config.Scheduler is asked for a Simulation; package
// keelson brings one. Without it, groups of nodes are left alone.
//
// The group grows whose new nodes would be the fullest. A machine that does not become a node in time is removed, and its group pauses for five
// minutes, then longer. Idle nodes go together if they are empty, and one at a time if pods have to move, which leave by eviction, so that
// PodDisruptionBudgets hold. A node stays for pods that nobody would make anew, that keep data on it, or that are of kube-system and have no
// PodDisruptionBudget, and for cluster-autoscaler's annotations safe-to-evict: "false" of a pod ("true" lifts the others) and
// scale-down-disabled: "true" of the node. [Scaling] has the times.
//
// A node that holds a node-local PersistentVolume is never removed while the volume is claimed or has the reclaim policy Retain, even if no pod uses
// it. The node gets a ScaleDownBlocked event that names the volume. A machine whose Node was deleted is kept in the same way while such a volume
// has no node.
//
// # What it does not do
//
// It makes no volumes: that is a CSI driver's work. Services with a loadBalancerClass, and nodes that the Provider does not know, are others'.
package cloud
