package cloudtest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Cloud is an in-memory fake cloud provider. The zero value is ready to use and has no instances.
type Cloud struct {
	// BootTime is how long an instance of a node group takes to boot. Zero means no delay.
	BootTime time.Duration

	// Join is called when an instance of a node group has booted, with the Node that its kubelet would register. The
	// Node has no providerID yet and carries the [cloud.Uninitialized] taint. If Join is nil, instances never become
	// nodes.
	Join func(node *corev1.Node)

	// Leave, if not nil, is called with the node name of each instance that is removed.
	Leave func(node string)

	mu        sync.Mutex
	faults    []*Fault
	calls     map[string]int
	machines  map[string]*machine // by the names of their nodes
	balancers map[types.UID]*Balancer
	routes    []cloud.Route
	groups    map[string]*cloud.NodeGroup
	made      int
}

type machine struct {
	cloud.Instance
	group string
}

// Balancer describes a load balancer that a [Cloud] has provisioned.
type Balancer struct {
	Service    string // namespace/name of the Service
	Address    string
	Ports      []int32
	Nodes      []string // names of the backend nodes, sorted
	HealthPort int32
}

// Fault selects calls to a [Cloud] and describes how they fail.
type Fault struct {
	Call  string // method name; empty matches every method
	Count int    // number of calls affected; 0 means every call until the fault is removed

	Delay     time.Duration // delay before the call is handled; cut short if its context is done
	Err       error         // error to return after the delay; nil only delays the call
	LoseReply bool          // perform the operation before returning Err
}

// Name implements cloud.Provider.
func (c *Cloud) Name() string { return "memory" }

// Inject adds a fault and returns a function that removes it. If several faults match a call, the one injected first
// applies. Inject panics if f.Call is neither empty nor the name of a method of Cloud.
func (c *Cloud) Inject(f Fault) (stop func()) {
	if _, ok := reflect.TypeOf(c).MethodByName(f.Call); !ok && f.Call != "" {
		panic(fmt.Sprintf("cloudtest: Fault.Call is %q: want the name of a method that the cloud has, such as EnsureLoadBalancer", f.Call))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = append(c.faults, &f)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.faults = slices.DeleteFunc(c.faults, func(other *Fault) bool { return other == &f })
	}
}

// Calls returns the number of calls to the named provider method, including calls that failed.
func (c *Cloud) Calls(call string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls[call]
}

// do performs a call, and applies the fault that matches it.
func (c *Cloud) do(ctx context.Context, call string, f func() error) error {
	fault := c.arrive(call)
	if fault.Delay > 0 && !rungroup.Sleep(ctx, fault.Delay) {
		return ctx.Err()
	}
	if fault.Err != nil && !fault.LoseReply {
		return fault.Err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := f(); err != nil {
		return err
	}
	return fault.Err
}

func (c *Cloud) arrive(call string) Fault {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls == nil {
		c.calls = map[string]int{}
	}
	c.calls[call]++
	i := slices.IndexFunc(c.faults, func(f *Fault) bool { return f.Call == "" || f.Call == call })
	if i < 0 {
		return Fault{}
	}
	fault := *c.faults[i]
	if fault.Count == 1 {
		c.faults = slices.Delete(c.faults, i, i+1)
	} else if fault.Count > 1 {
		c.faults[i].Count--
	}
	return fault
}

// AddInstance adds the instance that backs the named node. The Node need not exist yet. If i.ProviderID is empty,
// AddInstance generates one.
func (c *Cloud) AddInstance(node string, i cloud.Instance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addInstance(node, &machine{Instance: i})
}

func (c *Cloud) addInstance(node string, m *machine) {
	m.ProviderID = cmp.Or(m.ProviderID, "memory:///"+node)
	if c.machines == nil {
		c.machines = map[string]*machine{}
	}
	c.machines[node] = m
}

// RemoveInstance deletes the instance that backs the named node, as if it had been deleted from the cloud console.
func (c *Cloud) RemoveInstance(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeInstance(node)
}

func (c *Cloud) removeInstance(node string) {
	m := c.machines[node]
	if m == nil {
		return
	}
	if g := c.groups[m.group]; g != nil {
		g.Instances = slices.DeleteFunc(g.Instances, func(id string) bool { return id == m.ProviderID })
		g.Size--
	}
	delete(c.machines, node)
	if c.Leave != nil {
		time.AfterFunc(0, func() { c.Leave(node) })
	}
}

// SetShutdown powers the instance that backs the named node off, or back on if off is false.
func (c *Cloud) SetShutdown(node string, off bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.machines[node]; m != nil {
		m.Shutdown = off
	}
}

// Instance implements cloud.Instances.
func (c *Cloud) Instance(ctx context.Context, node *corev1.Node) (out *cloud.Instance, err error) {
	err = c.do(ctx, "Instance", func() error {
		for name, m := range c.machines {
			if node.Spec.ProviderID == m.ProviderID || (node.Spec.ProviderID == "" && node.Name == name) {
				i := m.Instance
				out = &i
				return nil
			}
		}
		if node.Spec.ProviderID != "" && !strings.HasPrefix(node.Spec.ProviderID, "memory:") {
			return nil // it belongs to another cloud
		}
		return fmt.Errorf("machine of node %s: %w", node.Name, cloud.ErrNotFound)
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// EnsureLoadBalancer implements cloud.LoadBalancers.
func (c *Cloud) EnsureLoadBalancer(ctx context.Context, svc *corev1.Service, nodes []*corev1.Node) (out *corev1.LoadBalancerStatus, err error) {
	err = c.do(ctx, "EnsureLoadBalancer", func() error {
		b := c.balancers[svc.UID]
		if b == nil {
			b = &Balancer{Service: svc.Namespace + "/" + svc.Name, Address: c.freeAddress()}
			if c.balancers == nil {
				c.balancers = map[types.UID]*Balancer{}
			}
			c.balancers[svc.UID] = b
		}
		b.Ports, b.Nodes = nil, nil
		for _, p := range svc.Spec.Ports {
			b.Ports = append(b.Ports, p.Port)
		}
		for _, n := range nodes {
			b.Nodes = append(b.Nodes, n.Name)
		}
		slices.Sort(b.Nodes)
		_, b.HealthPort = cloud.HealthCheck(svc)
		out = &corev1.LoadBalancerStatus{Ingress: []corev1.LoadBalancerIngress{{IP: b.Address}}}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// freeAddress returns the first documentation address (RFC 5737) that no load balancer uses.
func (c *Cloud) freeAddress() string {
	for a := netip.MustParseAddr("203.0.113.1"); ; a = a.Next() {
		taken := func(b *Balancer) bool { return b.Address == a.String() }
		if !slices.ContainsFunc(slices.Collect(maps.Values(c.balancers)), taken) {
			return a.String()
		}
	}
}

// DeleteLoadBalancer implements cloud.LoadBalancers.
func (c *Cloud) DeleteLoadBalancer(ctx context.Context, svc *corev1.Service) error {
	return c.do(ctx, "DeleteLoadBalancer", func() error { delete(c.balancers, svc.UID); return nil })
}

// Balancers returns the existing load balancers, sorted by the namespace and name of their Services.
func (c *Cloud) Balancers() []Balancer {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []Balancer
	for _, b := range c.balancers {
		now := *b
		now.Nodes, now.Ports = slices.Clone(b.Nodes), slices.Clone(b.Ports)
		out = append(out, now)
	}
	slices.SortFunc(out, func(a, b Balancer) int { return strings.Compare(a.Service, b.Service) })
	return out
}

// ListRoutes implements cloud.Routes.
func (c *Cloud) ListRoutes(ctx context.Context) (out []cloud.Route, err error) {
	err = c.do(ctx, "ListRoutes", func() error { out = slices.Clone(c.routes); return nil })
	return out, err
}

// CreateRoute implements cloud.Routes. It returns an error if the CIDR is already routed to a different node or
// address.
func (c *Cloud) CreateRoute(ctx context.Context, r cloud.Route) error {
	return c.do(ctx, "CreateRoute", func() error {
		for _, has := range c.routes {
			if has.Range == r.Range && (has.Node != r.Node || has.Address != r.Address) {
				return fmt.Errorf("%s is routed to node %s", r.Range, has.Node)
			} else if has.Range == r.Range {
				return nil
			}
		}
		c.made++
		r.ID = fmt.Sprintf("route-%d", c.made)
		c.routes = append(c.routes, r)
		return nil
	})
}

// DeleteRoute implements cloud.Routes.
func (c *Cloud) DeleteRoute(ctx context.Context, r cloud.Route) error {
	return c.do(ctx, "DeleteRoute", func() error {
		c.routes = slices.DeleteFunc(c.routes, func(has cloud.Route) bool { return has.ID == r.ID })
		return nil
	})
}

// AddGroup adds a node group and boots instances until the group has g.Size of them.
func (c *Cloud) AddGroup(g cloud.NodeGroup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups == nil {
		c.groups = map[string]*cloud.NodeGroup{}
	}
	c.groups[g.Name] = &g
	c.fill(&g)
}

// fill creates the instances that a group lacks.
func (c *Cloud) fill(g *cloud.NodeGroup) {
	for len(g.Instances) < g.Size {
		c.made++
		name := fmt.Sprintf("%s-%d", g.Name, c.made)
		m := &machine{group: g.Name, Instance: cloud.Instance{Type: g.Name, Zone: "zone-a", Region: "region"}}
		c.addInstance(name, m)
		g.Instances = append(g.Instances, m.ProviderID)
		if c.Join != nil {
			node := nodeOf(name, g.Template)
			time.AfterFunc(c.BootTime, func() {
				c.mu.Lock()
				there := c.machines[name] == m
				c.mu.Unlock()
				if there {
					c.Join(node)
				}
			})
		}
	}
}

func nodeOf(name string, template *corev1.Node) *corev1.Node {
	n := &corev1.Node{}
	if template != nil {
		n = template.DeepCopy()
	}
	n.ObjectMeta = metav1.ObjectMeta{Name: name, Labels: n.Labels, Annotations: n.Annotations}
	metav1.SetMetaDataLabel(&n.ObjectMeta, corev1.LabelHostname, name)
	n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: cloud.Uninitialized, Value: "true", Effect: corev1.TaintEffectNoSchedule})
	return n
}

// ListNodeGroups implements cloud.NodeGroups.
func (c *Cloud) ListNodeGroups(ctx context.Context) (out []cloud.NodeGroup, err error) {
	err = c.do(ctx, "ListNodeGroups", func() error {
		for _, name := range slices.Sorted(maps.Keys(c.groups)) {
			g := *c.groups[name]
			g.Instances = slices.Clone(g.Instances)
			out = append(out, g)
		}
		return nil
	})
	return out, err
}

// ResizeNodeGroup implements cloud.NodeGroups.
func (c *Cloud) ResizeNodeGroup(ctx context.Context, group string, size int) error {
	return c.do(ctx, "ResizeNodeGroup", func() error {
		g := c.groups[group]
		if g == nil {
			return fmt.Errorf("group %s: %w", group, cloud.ErrNotFound)
		}
		if size > g.Max {
			return fmt.Errorf("group %s: size %d, want at most %d", group, size, g.Max)
		}
		g.Size = max(size, len(g.Instances))
		c.fill(g)
		return nil
	})
}

// DeleteInstance implements cloud.NodeGroups.
func (c *Cloud) DeleteInstance(ctx context.Context, group, providerID string) error {
	return c.do(ctx, "DeleteInstance", func() error {
		for name, m := range c.machines {
			if m.ProviderID == providerID && m.group == group {
				c.removeInstance(name)
			}
		}
		return nil
	})
}
