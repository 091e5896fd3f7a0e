// Package cloud implements the cloud controller manager and cluster autoscaling for a cloud provider that the
// application supplies. A [Provider] implements whichever of these interfaces its cloud supports:
//   - [Instances] initializes new nodes with their provider ID, addresses and topology, and deletes nodes whose
//     instance no longer exists.
//   - [LoadBalancers] provisions load balancers for Services of type LoadBalancer.
//   - [Routes] configures the cloud network to route each node's pod CIDRs to that node.
//   - [NodeGroups] scales node groups up when pods are unschedulable, and down when nodes are underutilized.
//
// [New] registers a controller for each of them:
//
//	err := cloud.New(manager, cloud.Config{Provider: mine})
//
// The controllers do the work of the Kubernetes cloud controllers and of cluster-autoscaler. They use the same
// finalizer, taints, labels, annotations and event reasons, so existing tools and manifests keep working.
//
// # Provider calls
//
// Every call passes the desired state and must be idempotent. Calls are repeated after a lost response, after a
// restart, and with backoff after an error. State that is lost in a restart is fetched from the provider again.
//
// Calls for different Services, nodes and routes run concurrently; calls for node groups are sequential. The context of
// a call expires after at most Config.Timeout. Objects passed as arguments are shared and must not be modified.
//
// # Node group autoscaling
//
// The scheduler decides whether a pod would fit on a node that does not exist yet: the autoscaler asks Config.Scheduler
// for a [Simulation]. Package keelson supplies a Scheduler. Without one, node groups are not scaled.
//
// Scale-up chooses the group whose new nodes would have the highest utilization. An instance that does not register as
// a node in time is deleted, and its group backs off for five minutes, or longer after repeated failures.
//
// Scale-down removes empty nodes in parallel and other nodes one at a time. It moves pods through the Eviction API, so
// PodDisruptionBudgets are respected. A node is kept if any of the following is true:
//   - It runs a pod that has no controller, uses local storage, or is in kube-system and has no PodDisruptionBudget.
//     The pod annotation cluster-autoscaler.kubernetes.io/safe-to-evict: "true" overrides these checks.
//   - It runs a pod with the annotation cluster-autoscaler.kubernetes.io/safe-to-evict: "false".
//   - It has the annotation cluster-autoscaler.kubernetes.io/scale-down-disabled: "true".
//   - It holds a node-local PersistentVolume that is claimed or has the reclaim policy Retain, even if no pod uses it. The
//     node gets a ScaleDownBlocked event that names the volume. An instance whose Node was deleted is kept in the same way
//     while such a volume has no node.
//
// See [Scaling] for thresholds and timeouts.
//
// # Limitations
//
// The package does not provision volumes; use a CSI driver for that. It ignores Services that have a loadBalancerClass,
// and nodes that do not belong to the Provider.
package cloud
