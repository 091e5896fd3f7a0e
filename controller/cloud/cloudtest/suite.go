package cloudtest

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller/cloud"
)

// Sample holds the inputs that [TestProvider] passes to a provider. The tests of a provider interface run only if the
// corresponding field is set. At least one field must be set.
type Sample struct {
	Node    *corev1.Node    // a node whose instance exists
	Service *corev1.Service // a LoadBalancer Service with a UID; its load balancer is created and deleted
	Route   cloud.Route     // a valid route that does not exist yet; it is created and deleted
	Group   string          // a node group below its maximum size; one instance is added and removed
}

// TestProvider checks that p behaves as the cloud controllers expect: every call is idempotent, and its effect is
// visible to the next call.
func TestProvider(t *testing.T, p cloud.Provider, s Sample) {
	require.NotEmpty(t, p.Name())
	require.NotEqual(t, Sample{}, s, "name something that the cloud may be asked about")
	if i, ok := p.(cloud.Instances); ok && s.Node != nil {
		t.Run("Instances", func(t *testing.T) { testInstances(t, i, s.Node) })
	}
	if b, ok := p.(cloud.LoadBalancers); ok && s.Service != nil {
		t.Run("LoadBalancers", func(t *testing.T) { testLoadBalancers(t, b, s) })
	}
	if r, ok := p.(cloud.Routes); ok && s.Route.Range.IsValid() {
		t.Run("Routes", func(t *testing.T) { testRoutes(t, r, s.Route) })
	}
	if g, ok := p.(cloud.NodeGroups); ok && s.Group != "" {
		t.Run("NodeGroups", func(t *testing.T) { testNodeGroups(t, g, s.Group) })
	}
}

func testInstances(t *testing.T, p cloud.Instances, node *corev1.Node) {
	machine, err := p.Instance(t.Context(), node)
	require.NoError(t, err)
	require.NotNil(t, machine)
	require.NotEmpty(t, machine.ProviderID)
	known := node.DeepCopy()
	known.Spec.ProviderID = machine.ProviderID
	known.Name = "another-name"
	again, err := p.Instance(t.Context(), known)
	require.NoError(t, err, "the machine is found by its ProviderID, whatever its node is called")
	require.Equal(t, machine, again, "the machine is found by its ProviderID, whatever its node is called")
	_, err = p.Instance(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "no-such-machine"}, Spec: corev1.NodeSpec{ProviderID: machine.ProviderID + "-gone"}})
	require.ErrorIs(t, err, cloud.ErrNotFound, "a machine that is gone")
}

func testLoadBalancers(t *testing.T, p cloud.LoadBalancers, s Sample) {
	require.NoError(t, p.DeleteLoadBalancer(t.Context(), s.Service), "there is none yet")
	var nodes []*corev1.Node
	if s.Node != nil {
		nodes = append(nodes, s.Node)
	}
	first, err := p.EnsureLoadBalancer(t.Context(), s.Service, nodes)
	require.NoError(t, err)
	require.NotNil(t, first)
	again, err := p.EnsureLoadBalancer(t.Context(), s.Service, nil)
	require.NoError(t, err)
	require.Equal(t, first, again, "it keeps its address when its nodes change")
	require.NoError(t, p.DeleteLoadBalancer(t.Context(), s.Service))
	require.NoError(t, p.DeleteLoadBalancer(t.Context(), s.Service), "once more, as after a lost answer")
}

func testRoutes(t *testing.T, p cloud.Routes, route cloud.Route) {
	find := func() (found []cloud.Route) {
		list, err := p.ListRoutes(t.Context())
		require.NoError(t, err)
		return slices.DeleteFunc(list, func(r cloud.Route) bool { return r.Node != route.Node || r.Range != route.Range })
	}
	require.Empty(t, find(), "the sample's route must not be there yet")
	require.NoError(t, p.CreateRoute(t.Context(), route))
	require.NoError(t, p.CreateRoute(t.Context(), route), "once more, as after a lost answer")
	made := find()
	require.Len(t, made, 1)
	if made[0].Address.IsValid() && route.Address.IsValid() {
		require.Equal(t, route.Address, made[0].Address, "the controller would replace a route with another address again and again")
	}
	require.NoError(t, p.DeleteRoute(t.Context(), made[0]))
	require.NoError(t, p.DeleteRoute(t.Context(), made[0]), "once more, as after a lost answer")
	require.Empty(t, find())
}

func testNodeGroups(t *testing.T, p cloud.NodeGroups, name string) {
	group := func() cloud.NodeGroup {
		list, err := p.ListNodeGroups(t.Context())
		require.NoError(t, err)
		i := slices.IndexFunc(list, func(g cloud.NodeGroup) bool { return g.Name == name })
		require.GreaterOrEqual(t, i, 0, "there is no group %s", name)
		return list[i]
	}
	before := group()
	require.Less(t, before.Size, before.Max, "the group must have room for one more machine")
	for range 2 { // repeat, as after a lost response
		require.NoError(t, p.ResizeNodeGroup(t.Context(), name, before.Size+1))
		require.Equal(t, before.Size+1, group().Size)
	}
	fresh := slices.DeleteFunc(group().Instances, func(id string) bool { return slices.Contains(before.Instances, id) })
	if len(fresh) == 0 { // creation has not begun, so the request can be canceled
		require.NoError(t, p.ResizeNodeGroup(t.Context(), name, before.Size))
		require.Equal(t, before.Size, group().Size)
		return
	}
	for range 2 {
		require.NoError(t, p.DeleteInstance(t.Context(), name, fresh[0]))
		after := group()
		require.Equal(t, before.Size, after.Size)
		require.NotContains(t, after.Instances, fresh[0], "an instance is not listed once its deletion has begun")
	}
}
