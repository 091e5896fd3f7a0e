// Package plugins holds the scheduler's default stages, one plugin a file. [Default] gives all of them in a sensible
// order; an application takes what it wants and adds its own. By the names that scheduler.Config.Weights and profiles take, they look at
//
//   - where the pod may go: NodeName, NodeUnschedulable, TaintToleration, NodeAffinity, NodeDeclaredFeatures, PodSecurity
//   - what the node has left: NodePorts, NodeResourcesFit, VolumeRestrictions, NodeVolumeLimits, VolumeZone, VolumeBinding, DynamicResources
//   - other pods: PodTopologySpread, InterPodAffinity
//   - the images that a node reports: ImageLocality
//   - which pods are placed together: GangScheduling, Coscheduling
//   - who could make room: DefaultPreemption
//
// Each plugin reads a unit's needs from a pod and a target's offer from a node, as package scheduler hands them over,
// so that all of them work for own kinds too. Their reasons are the texts that Kubernetes' users know from a pod's
// PodScheduled condition. Plugins are safe for concurrent use. Those about volumes read claims, which the scheduler shows them
// (scheduler.Informed), and are for one scheduler at a time, as are PodSecurity and that about devices; the others hold no state.
package plugins

// Tested in scheduler.
