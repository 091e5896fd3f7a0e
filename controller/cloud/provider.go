package cloud

import (
	"context"
	"errors"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Provider is a cloud provider. It must also implement at least one of [Instances], [LoadBalancers], [Routes] and
// [NodeGroups]. Controllers run only for the interfaces that it implements.
type Provider interface {
	// Name returns the name of the cloud, for use in logs and events.
	Name() string
}

// ErrNotFound is returned by a provider when a cloud resource does not exist. It may be wrapped.
var ErrNotFound = errors.New("not found in the cloud")

// Later is an error that a [LoadBalancers] method returns when an operation is still in progress, for example when a
// load balancer has no address yet. The call is retried after the given delay, without exponential backoff and without
// a failure event.
type Later struct {
	After  time.Duration // retry delay; values below one second mean one second
	Reason string
}

// Error implements error.
func (l Later) Error() string { return "not done yet: " + l.Reason }

// Instances is implemented by providers that can look up the instances (machines) that back nodes.
type Instances interface {
	// Instance returns the instance that backs a node. It looks the instance up by spec.providerID, or by node name if
	// the node has no provider ID yet.
	//
	// It returns [ErrNotFound] if the instance no longer exists, which causes the Node to be deleted once it is not
	// ready. An instance that is powered off still exists. It returns nil, nil if the node does not belong to this
	// cloud.
	Instance(ctx context.Context, node *corev1.Node) (*Instance, error)
}

// Instance describes a machine in the cloud. Empty fields leave the Node unchanged.
type Instance struct {
	ProviderID string // spec.providerID, such as mycloud:///zone-a/i-123; required unless the node has one
	Type       string // value of the node.kubernetes.io/instance-type label
	Zone       string // value of the topology.kubernetes.io/zone label
	Region     string // value of the topology.kubernetes.io/region label

	Addresses []corev1.NodeAddress
	Labels    map[string]string // additional labels; existing and Kubernetes-reserved keys are skipped
	Shutdown  bool              // the instance exists but is powered off
}

// LoadBalancers is implemented by providers that can provision external load balancers for Services.
type LoadBalancers interface {
	// EnsureLoadBalancer creates the Service's load balancer, or updates it to match the Service and nodes, and returns
	// its status. Implementations should identify the load balancer by the Service's UID. See [HealthCheck] for how the
	// load balancer determines which nodes can take traffic.
	EnsureLoadBalancer(ctx context.Context, service *corev1.Service, nodes []*corev1.Node) (*corev1.LoadBalancerStatus, error)

	// DeleteLoadBalancer deletes all cloud resources that were created for the Service. It is not an error if there are
	// none.
	DeleteLoadBalancer(ctx context.Context, service *corev1.Service) error
}

// Routes is implemented by providers whose network can route pod traffic to nodes.
type Routes interface {
	// ListRoutes returns the routes that CreateRoute created for this cluster. The controller deletes every listed
	// route that no node needs.
	ListRoutes(ctx context.Context) ([]Route, error)
	CreateRoute(ctx context.Context, route Route) error
	// DeleteRoute deletes a route returned by ListRoutes. It is not an error if the route does not exist.
	DeleteRoute(ctx context.Context, route Route) error
}

// Route is a route to one pod CIDR of a node.
type Route struct {
	ID    string       // the cloud's ID for the route; empty when the route is created
	Node  string       // name of the node
	Range netip.Prefix // one of the node's spec.podCIDRs
	// Address is the node's InternalIP in the same IP family as Range. A cloud that routes to instances rather than
	// addresses leaves it unset in ListRoutes.
	Address netip.Addr
}

// NodeGroups is implemented by providers that manage groups of identical instances, which register themselves as nodes.
// The provider must also implement [Instances], because nodes are matched to groups by provider ID.
type NodeGroups interface {
	// ListNodeGroups returns the groups to autoscale. The result must reflect all earlier calls.
	ListNodeGroups(ctx context.Context) ([]NodeGroup, error)

	// ResizeNodeGroup sets the target size of a group. It must never delete an existing instance: a smaller size only
	// cancels requests for instances that have not been created.
	ResizeNodeGroup(ctx context.Context, group string, size int) error

	// DeleteInstance deletes an instance and decreases the target size of its group by one. If the instance is already
	// deleted or being deleted, it does neither.
	DeleteInstance(ctx context.Context, group, providerID string) error
}

// NodeGroup describes a group of identical instances.
type NodeGroup struct {
	Name     string
	Min, Max int // limits for Size
	Size     int // target number of instances, including those still being created

	Instances []string // provider IDs of the instances, from the start of creation to the start of deletion

	// Template describes the labels, taints and status.allocatable of a new node. Once a node of the group has been
	// observed, that node is used instead, until Template changes. If Template is nil, the group is not scaled up for
	// pending pods until one of its nodes has been observed.
	Template *corev1.Node
}

// Scheduler provides scheduling simulations to the autoscaler.
type Scheduler interface {
	// Simulate returns a snapshot of the current cluster. It returns an error if the state of the cluster is not known
	// yet.
	Simulate(ctx context.Context) (Simulation, error)
}

// Simulation is an immutable snapshot of a cluster for dry-run scheduling. Each change returns a new Simulation.
type Simulation interface {
	// Place schedules pod onto one of the nodes for which on returns true, and returns the resulting snapshot and the
	// node's name. A pod that the real scheduler has just placed stays on its node. If the pod fits on no node, node is
	// empty and why gives the reason.
	Place(pod *corev1.Pod, on func(node string) bool) (after Simulation, node, why string)
	// With returns a snapshot with an additional node that runs the given pods.
	With(node *corev1.Node, pods ...*corev1.Pod) Simulation
	// Without returns a snapshot without the named node and its pods.
	Without(node string) Simulation
}
