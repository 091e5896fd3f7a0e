package cloud

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
)

// Node taints that describe the state of an instance. They are the same as in Kubernetes.
const (
	// Uninitialized marks a node whose kubelet uses an external cloud provider, until the node has been initialized
	// from that provider.
	Uninitialized = "node.cloudprovider.kubernetes.io/uninitialized"

	// Shutdown marks a node whose instance is powered off.
	Shutdown = "node.cloudprovider.kubernetes.io/shutdown"

	// Leaving marks a node that is being removed by a scale-down. Its value is the Unix time, in seconds, at which the
	// removal began.
	Leaving = "ToBeDeletedByClusterAutoscaler"
)

// Config configures the cloud controllers. Provider is required.
type Config struct {
	Provider Provider

	// Scheduler runs the scheduling simulations that [NodeGroups] needs. Nil disables node group autoscaling.
	Scheduler Scheduler

	// Workers is the number of Services, and the number of nodes, that are reconciled concurrently. Zero means 4.
	Workers int
	// Timeout limits one reconcile, for example of one Service, including its provider calls. Zero means 5 minutes.
	Timeout time.Duration

	// OnlyReady removes nodes that are not ready from load balancers. By default they stay, as in Kubernetes, because a
	// load balancer's own health checks react sooner and working connections are preserved. Set it for a cloud whose
	// load balancers have no health checks.
	OnlyReady bool

	Scaling Scaling
}

// Scaling configures node group autoscaling. The zero value matches the defaults of cluster-autoscaler.
type Scaling struct {
	// MaxNodes is the cluster size beyond which no group is scaled up. Zero means that only each group's own maximum
	// applies.
	MaxNodes int
	// Every is the interval between scans. An unschedulable pod triggers a scan immediately. Zero means 10 seconds.
	Every time.Duration
	// Utilization is the scale-down threshold: a node may be removed if both its CPU requests and its memory requests
	// are below this fraction of its allocatable resources. Zero means 0.5.
	Utilization float64
	// IdleFor is how long a node must be unneeded before it is removed. Zero means 10 minutes.
	IdleFor time.Duration
	// AfterGrowth is how long scale-down pauses after a scale-up. Zero means 10 minutes.
	AfterGrowth time.Duration
	// AfterFailed is how long scale-down pauses after a node could not be drained. Zero means 3 minutes.
	AfterFailed time.Duration
	// DrainWithin limits the time to drain a node. If it is exceeded, the node is kept. Zero means 10 minutes.
	DrainWithin time.Duration
	// StartWithin limits the time for a new instance to register as a node. If it is exceeded, the instance is deleted
	// and its group backs off. Zero means 15 minutes.
	StartWithin time.Duration
}

// Validate returns an error if the configuration is invalid. [New] performs the same checks.
func (c *Config) Validate() error {
	s := &c.Scaling
	if c.Provider == nil {
		return errors.New("cloud: Config.Provider: nil, want your cloud")
	}
	if c.Workers < 0 || c.Timeout < 0 {
		return fmt.Errorf("cloud: Config: Workers %d, Timeout %v: neither may be negative", c.Workers, c.Timeout)
	}
	if s.MaxNodes < 0 || s.Utilization < 0 || s.Utilization > 1 {
		return fmt.Errorf("cloud: Config.Scaling: MaxNodes %d, Utilization %v: want 0 or more, and 0 to 1", s.MaxNodes, s.Utilization)
	}
	for _, d := range []struct {
		field string
		value time.Duration
	}{
		{"Every", s.Every}, {"IdleFor", s.IdleFor}, {"AfterGrowth", s.AfterGrowth}, {"AfterFailed", s.AfterFailed},
		{"DrainWithin", s.DrainWithin}, {"StartWithin", s.StartWithin},
	} {
		if d.value < 0 {
			return fmt.Errorf("cloud: Config.Scaling.%s: %v, want 0 or more", d.field, d.value)
		}
	}
	if err := checkParts(c.Provider); err != nil {
		return err
	}
	_, instances := c.Provider.(Instances)
	_, groups := c.Provider.(NodeGroups)
	_, balancers := c.Provider.(LoadBalancers)
	_, routes := c.Provider.(Routes)
	switch {
	case groups && !instances:
		return fmt.Errorf("cloud: Config.Provider: %T implements NodeGroups but not Instances, "+
			"which sets the providerID that identifies a node's group", c.Provider)
	case !instances && !balancers && !routes:
		return fmt.Errorf("cloud: Config.Provider: %T implements none of Instances, LoadBalancers, Routes and NodeGroups", c.Provider)
	}
	return nil
}

// checkParts rejects a provider that has only some methods of an optional interface, which would otherwise be ignored silently.
func checkParts(p Provider) error {
	have := reflect.TypeOf(p)
	for _, part := range []reflect.Type{reflect.TypeFor[Instances](), reflect.TypeFor[LoadBalancers](), reflect.TypeFor[Routes](), reflect.TypeFor[NodeGroups]()} {
		if have.Implements(part) {
			continue
		}
		for i := range part.NumMethod() {
			if _, ok := have.MethodByName(part.Method(i).Name); !ok {
				continue
			}
			for i := range part.NumMethod() {
				want := part.Method(i)
				switch m, ok := have.MethodByName(want.Name); {
				case !ok:
					return fmt.Errorf("cloud: Config.Provider: %v lacks %s of %s: want %v", have, want.Name, part.Name(), want.Type)
				case !sameSignature(m.Type, want.Type):
					return fmt.Errorf("cloud: Config.Provider: %v has another %s than %s: want %v", have, want.Name, part.Name(), want.Type)
				}
			}
		}
	}
	return nil
}

// sameSignature compares a method of a type, whose first argument is the receiver, with that of an interface.
func sameSignature(have, want reflect.Type) bool {
	if have.NumIn() != want.NumIn()+1 || have.NumOut() != want.NumOut() || have.IsVariadic() != want.IsVariadic() {
		return false
	}
	for i := range want.NumIn() {
		if have.In(i+1) != want.In(i) {
			return false
		}
	}
	for i := range want.NumOut() {
		if have.Out(i) != want.Out(i) {
			return false
		}
	}
	return true
}

func (c *Config) complete() {
	c.Workers = cmp.Or(c.Workers, 4)
	c.Timeout = cmp.Or(c.Timeout, 5*time.Minute)
	s := &c.Scaling
	s.Every = cmp.Or(s.Every, 10*time.Second)
	s.Utilization = cmp.Or(s.Utilization, 0.5)
	s.IdleFor = cmp.Or(s.IdleFor, 10*time.Minute)
	s.AfterGrowth = cmp.Or(s.AfterGrowth, 10*time.Minute)
	s.AfterFailed = cmp.Or(s.AfterFailed, 3*time.Minute)
	s.DrainWithin = cmp.Or(s.DrainWithin, 10*time.Minute)
	s.StartWithin = cmp.Or(s.StartWithin, 15*time.Minute)
}

// New registers a controller with m for each optional interface that cfg.Provider implements.
func New(m *controller.Manager, cfg Config) error {
	if m == nil {
		return errors.New("cloud: the manager is nil")
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	cfg.complete()
	var errs []error
	if p, ok := cfg.Provider.(Instances); ok {
		errs = append(errs, newInstances(m, p, &cfg))
	}
	if p, ok := cfg.Provider.(LoadBalancers); ok {
		errs = append(errs, newLoadBalancers(m, p, &cfg))
	}
	if p, ok := cfg.Provider.(Routes); ok {
		errs = append(errs, newRoutes(m, p, &cfg))
	}
	if p, ok := cfg.Provider.(NodeGroups); ok && cfg.Scheduler != nil {
		errs = append(errs, newNodeGroups(m, p, &cfg))
	} else if ok {
		m.Logger().Warn("cluster autoscaling is disabled because there is no scheduler", zap.String("cloud", cfg.Provider.Name()))
	}
	return errors.Join(errs...)
}

// taint returns the node's taint with the given key, or nil.
func taint(n *corev1.Node, key string) *corev1.Taint {
	for i := range n.Spec.Taints {
		if n.Spec.Taints[i].Key == key {
			return &n.Spec.Taints[i]
		}
	}
	return nil
}
