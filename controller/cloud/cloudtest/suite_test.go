package cloudtest_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/cloud/cloudtest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// flawed is a provider with one flaw, or with none if that is empty.
type flawed struct {
	*cloudtest.Cloud
	flaw string
}

func (f flawed) Instance(ctx context.Context, node *corev1.Node) (*cloud.Instance, error) {
	if f.flaw == "ignores the provider ID" {
		node = &corev1.Node{ObjectMeta: node.ObjectMeta}
	}
	instance, err := f.Cloud.Instance(ctx, node)
	switch {
	case f.flaw == "has its own error for a missing instance" && err != nil:
		return nil, errors.New("404")
	case f.flaw == "returns no provider ID" && instance != nil:
		instance.ProviderID = ""
	}
	return instance, err
}

func (f flawed) EnsureLoadBalancer(ctx context.Context, s *corev1.Service, nodes []*corev1.Node) (*corev1.LoadBalancerStatus, error) {
	if f.flaw == "creates a load balancer each time" {
		s = s.DeepCopy()
		s.UID += "-" + s.UID[:f.Calls("EnsureLoadBalancer")]
	}
	return f.Cloud.EnsureLoadBalancer(ctx, s, nodes)
}

func (f flawed) DeleteLoadBalancer(ctx context.Context, s *corev1.Service) error {
	if f.flaw == "cannot delete a missing load balancer" && len(f.Balancers()) == 0 {
		return cloud.ErrNotFound
	}
	return f.Cloud.DeleteLoadBalancer(ctx, s)
}

func (f flawed) ListRoutes(ctx context.Context) ([]cloud.Route, error) {
	routes, err := f.Cloud.ListRoutes(ctx)
	switch {
	case len(routes) == 0:
	case f.flaw == "lists no routes":
		routes = nil
	case f.flaw == "duplicates a route" && f.Calls("CreateRoute") > 1:
		routes = append(routes, routes[0])
	case f.flaw == "lists another address":
		routes[0].Address = routes[0].Address.Next()
	}
	return routes, err
}

func (f flawed) DeleteRoute(ctx context.Context, route cloud.Route) error {
	switch {
	case f.flaw == "deletes no route":
		return nil
	case f.flaw == "cannot delete a missing route" && f.Calls("DeleteRoute") > 0:
		return cloud.ErrNotFound
	}
	return f.Cloud.DeleteRoute(ctx, route)
}

func (f flawed) ResizeNodeGroup(ctx context.Context, group string, size int) error {
	switch f.flaw {
	case "never resizes":
		return nil
	case "adds at each resize":
		size += f.Calls("ResizeNodeGroup")
	}
	return f.Cloud.ResizeNodeGroup(ctx, group, size)
}

func (f flawed) DeleteInstance(ctx context.Context, group, id string) error {
	groups, _ := f.ListNodeGroups(ctx)
	switch {
	case f.flaw == "deletes no instance":
		return nil
	case f.flaw == "deletes another instance" && f.Calls("DeleteInstance") == 0:
		id = groups[0].Instances[0]
	case f.flaw == "deletes another instance":
		return nil
	case f.flaw == "cannot delete a missing instance" && f.Calls("DeleteInstance") > 0:
		return fmt.Errorf("%s: %w", id, cloud.ErrNotFound)
	}
	return f.Cloud.DeleteInstance(ctx, group, id)
}

func suite(flaw string) func(*testing.T) {
	return func(t *testing.T) {
		c := &cloudtest.Cloud{}
		c.AddInstance("node", cloud.Instance{})
		c.AddGroup(cloud.NodeGroup{Name: "group", Size: 1, Max: 3})
		cloudtest.TestProvider(t, flawed{Cloud: c, flaw: flaw}, cloudtest.Sample{
			Node:    &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node"}},
			Service: &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web", UID: "uid"}},
			Route:   cloud.Route{Node: "node", Range: netip.MustParsePrefix("10.244.0.0/24"), Address: netip.MustParseAddr("192.0.2.1")},
			Group:   "group",
		})
	}
}

func TestSuitePassesTheFake(t *testing.T) { suite("")(t) }

func TestSuiteCatchesBrokenProviders(t *testing.T) {
	for _, flaw := range []string{
		"ignores the provider ID", "has its own error for a missing instance", "returns no provider ID",
		"creates a load balancer each time", "cannot delete a missing load balancer",
		"lists no routes", "duplicates a route", "lists another address", "deletes no route", "cannot delete a missing route",
		"never resizes", "adds at each resize", "deletes no instance", "deletes another instance", "cannot delete a missing instance",
	} {
		t.Run(flaw, func(t *testing.T) { testenv.MustFail(t, suite(flaw)) })
	}
}
