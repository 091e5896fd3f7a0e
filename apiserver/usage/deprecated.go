package usage

import "github.com/keelson-dev/keelson/apiserver/usage/metrics"

// Group and Version identify the resource metrics API.
//
// Deprecated: Use [metrics.Group] and [metrics.Version].
const (
	Group   = metrics.Group
	Version = metrics.Version
)

// NodeMetrics is the resource usage of a node.
//
// Deprecated: Use [metrics.NodeMetrics].
type NodeMetrics = metrics.NodeMetrics

// PodMetrics is the resource usage of a pod's containers.
//
// Deprecated: Use [metrics.PodMetrics].
type PodMetrics = metrics.PodMetrics

// ContainerMetrics is the resource usage of one container.
//
// Deprecated: Use [metrics.ContainerMetrics].
type ContainerMetrics = metrics.ContainerMetrics
