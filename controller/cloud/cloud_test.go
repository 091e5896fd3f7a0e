package cloud_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/cloud/cloudtest"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func start(t *testing.T, c *cloudtest.Cloud, opts ...controllertest.Option) *controllertest.ControlPlane {
	cp := controllertest.New(t, append(opts, controllertest.Timeout(24*time.Hour))...)
	require.NoError(t, cloud.New(cp.Manager, cloud.Config{Provider: c}))
	cp.Start()
	return cp
}

func addNode(cp *controllertest.ControlPlane, name string) {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	n.Spec.Taints = []corev1.Taint{{Key: cloud.Uninitialized, Effect: corev1.TaintEffectNoSchedule}}
	controllertest.Create(cp, kind.Node, n)
	setReady(cp, name, true)
}

func setReady(cp *controllertest.ControlPlane, name string, ready bool) {
	controllertest.MutateStatus(cp, kind.Node, "", name, func(n *corev1.Node) {
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: map[bool]corev1.ConditionStatus{true: corev1.ConditionTrue, false: corev1.ConditionUnknown}[ready]}}
	})
}

// reasons returns the sorted reasons of the events about an object.
func reasons(cp *controllertest.ControlPlane, name string) string {
	cp.Idle()
	var out []string
	for _, e := range controllertest.List(cp, kind.Event, "") {
		if e.InvolvedObject.Name == name {
			out = append(out, e.Reason)
		}
	}
	slices.Sort(out)
	return strings.Join(slices.Compact(out), " ")
}

const service = `
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
`

func balancers(c *cloudtest.Cloud) string {
	var out []string
	for _, b := range c.Balancers() {
		out = append(out, strings.TrimSpace(fmt.Sprintln(b.Service, b.Address, b.Ports, b.Nodes, b.HealthPort)))
	}
	return strings.Join(out, " ")
}

func TestProvider(t *testing.T) {
	c := &cloudtest.Cloud{}
	c.AddInstance("node", cloud.Instance{})
	c.AddGroup(cloud.NodeGroup{Name: "group", Size: 1, Max: 2})
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web", UID: "uid"}, Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}}
	cloudtest.TestProvider(t, c, cloudtest.Sample{
		Node: &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node"}}, Service: svc, Group: "group",
		Route: cloud.Route{Node: "node", Range: netip.MustParsePrefix("10.244.0.0/24")},
	})
}

func TestLoadBalancer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		cp := start(t, c)
		for _, name := range []string{"a", "b"} {
			c.AddInstance(name, cloud.Instance{})
			addNode(cp, name)
		}
		cp.Idle()
		cp.Apply(service)
		cp.Idle()
		require.Equal(t, "default/web 203.0.113.1 [80] [a b] 10256", balancers(c))
		svc := controllertest.Get(cp, kind.Service, "default", "web")
		require.Equal(t, "203.0.113.1", svc.Status.LoadBalancer.Ingress[0].IP)
		require.Equal(t, []string{cloud.Cleanup}, svc.Finalizers)
		calls := c.Calls("EnsureLoadBalancer")
		controllertest.Mutate(cp, kind.Service, "default", "web", func(s *corev1.Service) { s.Spec.Selector["version"] = "2" })
		setReady(cp, "b", false)
		cp.Idle()
		require.Equal(t, calls, c.Calls("EnsureLoadBalancer"), "nothing that concerns the balancer")

		controllertest.Mutate(cp, kind.Node, "", "a", func(n *corev1.Node) { n.Labels = map[string]string{corev1.LabelNodeExcludeBalancers: ""} })
		cp.Idle()
		require.Equal(t, "default/web 203.0.113.1 [80] [b] 10256", balancers(c))
		controllertest.Mutate(cp, kind.Service, "default", "web", func(s *corev1.Service) {
			s.Spec.ExternalTrafficPolicy, s.Spec.HealthCheckNodePort = corev1.ServiceExternalTrafficPolicyLocal, 30999
		})
		cp.Idle()
		require.Equal(t, "default/web 203.0.113.1 [80] [b] 30999", balancers(c))

		cp.Apply(strings.NewReplacer("web}", "other}", "type:", "loadBalancerClass: example.com/other, type:").Replace(service))
		cp.Idle()
		require.Len(t, c.Balancers(), 1, "a class belongs to others")

		controllertest.Delete(cp, kind.Service, "default", "web")
		controllertest.WaitGone(cp, kind.Service, "default", "web")
		require.Empty(t, balancers(c))
		require.Equal(t, "DeletedLoadBalancer DeletingLoadBalancer EnsuredLoadBalancer EnsuringLoadBalancer UpdatedLoadBalancer", reasons(cp, "web"))
	})
}

func TestBalancerGoesWithTheType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		cp := start(t, c)
		cp.Apply(service)
		cp.Idle()
		require.Len(t, c.Balancers(), 1)
		controllertest.Mutate(cp, kind.Service, "default", "web", func(s *corev1.Service) { s.Spec.Type = corev1.ServiceTypeClusterIP })
		cp.Idle()
		require.Empty(t, balancers(c))
		svc := controllertest.Get(cp, kind.Service, "default", "web")
		require.Empty(t, svc.Finalizers)
		require.Empty(t, svc.Status.LoadBalancer.Ingress)
	})
}

// TestCloudFails makes calls fail, lose their responses and hang. The final state must be the desired one.
func TestCloudFails(t *testing.T) {
	for name, fault := range map[string]cloudtest.Fault{
		"fails":         {Count: 3, Err: errors.New("out of order")},
		"loses answers": {Count: 3, Err: errors.New("connection reset"), LoseReply: true},
		"hangs":         {Count: 2, Delay: 24 * time.Hour},
		"is slow":       {Delay: time.Minute},
		"is not done":   {Count: 3, Err: fmt.Errorf("the address: %w", cloud.Later{After: time.Minute, Reason: "it is being made"}), LoseReply: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &cloudtest.Cloud{}
				cp := start(t, c)
				fault.Call = "EnsureLoadBalancer"
				stop := c.Inject(fault)
				cp.Apply(service)
				svc := controllertest.WaitFor(cp, kind.Service, "default", "web", func(s *corev1.Service) bool { return len(s.Status.LoadBalancer.Ingress) > 0 })
				require.Equal(t, "203.0.113.1", svc.Status.LoadBalancer.Ingress[0].IP)
				require.Len(t, c.Balancers(), 1)
				require.Equal(t, fault.Count > 0 && name != "is not done", strings.Contains(reasons(cp, "web"), "SyncLoadBalancerFailed"))
				stop()
				fault.Call = "DeleteLoadBalancer"
				c.Inject(fault)
				controllertest.Delete(cp, kind.Service, "default", "web")
				controllertest.WaitGone(cp, kind.Service, "default", "web")
				require.Empty(t, balancers(c))
			})
		})
	}
}

// TestFromAnotherMachine runs with stale informer caches.
func TestFromAnotherMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		cp := start(t, c, controllertest.Remote(time.Second))
		c.AddInstance("a", cloud.Instance{})
		addNode(cp, "a")
		cp.Apply(service)
		cp.Idle()
		require.Equal(t, "default/web 203.0.113.1 [80] [a] 10256", balancers(c))
		require.LessOrEqual(t, c.Calls("EnsureLoadBalancer"), 3)
		controllertest.Delete(cp, kind.Service, "default", "web")
		controllertest.WaitGone(cp, kind.Service, "default", "web")
		cp.Idle()
		require.Empty(t, balancers(c))
	})
}

// TestNothingLeaks deletes Services while their load balancer is being provisioned, and by force.
func TestNothingLeaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		cp := start(t, c)
		slow := c.Inject(cloudtest.Fault{Call: "EnsureLoadBalancer", Delay: time.Minute})
		answerLost := func() {
			slow()
			c.Inject(cloudtest.Fault{Call: "EnsureLoadBalancer", Count: 1, Delay: time.Minute, LoseReply: true, Err: errors.New("connection reset")})
			c.Inject(cloudtest.Fault{Call: "EnsureLoadBalancer", Delay: time.Minute})
		}
		cp.Apply(service)
		<-time.After(30 * time.Second)
		controllertest.Delete(cp, kind.Service, "default", "web")
		controllertest.WaitGone(cp, kind.Service, "default", "web")
		require.Equal(t, 1, c.Calls("EnsureLoadBalancer"))
		require.Empty(t, balancers(c))

		force := func() {
			controllertest.Mutate(cp, kind.Service, "default", "web", func(s *corev1.Service) { s.Finalizers = nil })
			controllertest.Delete(cp, kind.Service, "default", "web")
		}
		cp.Apply(service)
		<-time.After(30 * time.Second)
		force()
		<-time.After(time.Hour)
		require.Equal(t, 2, c.Calls("EnsureLoadBalancer"))
		require.Empty(t, balancers(c), "nobody waited for it")

		c.Inject(cloudtest.Fault{Call: "DeleteLoadBalancer", Count: 1, Err: errors.New("out of order")})
		answerLost()
		cp.Apply(service)
		<-time.After(30 * time.Second)
		force()
		<-time.After(time.Hour)
		require.Empty(t, balancers(c), "nobody knew whether there was one")

		cp.Apply(service)
		<-time.After(2 * time.Minute)
		require.Len(t, c.Balancers(), 1)
		force()
		cp.Apply(service) // with the same name
		<-time.After(2 * time.Minute)
		cp.Idle()
		require.Len(t, c.Balancers(), 1)
		require.Equal(t, 5, c.Calls("DeleteLoadBalancer"))
	})
}

// TestRestart restarts the controllers between any two requests to the cloud. The new ones must resume the work.
func TestRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Timeout(24*time.Hour))
		c := &cloudtest.Cloud{}
		run := func() (stop func()) {
			m, err := controller.NewManager(cp.Client, controller.ManagerConfig{})
			require.NoError(t, err)
			require.NoError(t, cloud.New(m, cloud.Config{Provider: c}))
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- m.Run(ctx) }()
			return func() { cancel(); require.NoError(t, <-done) }
		}
		back := c.Inject(cloudtest.Fault{Call: "EnsureLoadBalancer", Delay: time.Hour})
		stop := run()
		cp.Apply(service)
		synctest.Wait()
		require.Equal(t, []string{cloud.Cleanup}, controllertest.Get(cp, kind.Service, "default", "web").Finalizers, "before there is a balancer")
		stop()
		back()
		stop = run()
		controllertest.WaitFor(cp, kind.Service, "default", "web", func(s *corev1.Service) bool { return len(s.Status.LoadBalancer.Ingress) > 0 })
		stop()
		controllertest.Delete(cp, kind.Service, "default", "web")
		require.Len(t, c.Balancers(), 1)
		stop = run()
		controllertest.WaitGone(cp, kind.Service, "default", "web")
		stop()
		require.Empty(t, balancers(c))
	})
}

func TestInstances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		cp := start(t, c)
		c.AddInstance("a", cloud.Instance{Type: "small", Zone: "z", Region: "r", Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "10.0.0.1"}}})
		addNode(cp, "a")
		addNode(cp, "late")
		cp.Idle()
		a := controllertest.Get(cp, kind.Node, "", "a")
		require.Equal(t, "memory:///a", a.Spec.ProviderID)
		require.Equal(t, "z", a.Labels[corev1.LabelTopologyZone])
		require.Equal(t, "10.0.0.1", a.Status.Addresses[0].Address)
		require.Empty(t, a.Spec.Taints)
		require.Equal(t, "Synced", reasons(cp, "a"))
		require.Empty(t, reasons(cp, "late"), "the cloud may know it in a moment")
		<-time.After(2 * time.Minute)
		require.Equal(t, "InstanceNotFound", reasons(cp, "late"))
		c.AddInstance("late", cloud.Instance{})
		<-time.After(time.Minute)
		cp.Idle()
		require.Equal(t, "memory:///late", controllertest.Get(cp, kind.Node, "", "late").Spec.ProviderID)

		// The kubelet does not know the real address.
		controllertest.MutateStatus(cp, kind.Node, "", "a", func(n *corev1.Node) { n.Status.Addresses[0].Address = "127.0.0.1" })
		cp.Idle()
		require.Equal(t, "10.0.0.1", controllertest.Get(cp, kind.Node, "", "a").Status.Addresses[0].Address)

		c.SetShutdown("a", true)
		setReady(cp, "a", false)
		cp.Idle()
		require.Equal(t, cloud.Shutdown, controllertest.Get(cp, kind.Node, "", "a").Spec.Taints[0].Key)
		c.SetShutdown("a", false)
		setReady(cp, "a", true)
		cp.Idle()
		require.Empty(t, controllertest.Get(cp, kind.Node, "", "a").Spec.Taints)

		c.RemoveInstance("a")
		<-time.After(time.Hour)
		require.True(t, controllertest.Exists(cp, kind.Node, "", "a"), "its agent says that it is ready")
		stop := c.Inject(cloudtest.Fault{Call: "Instance", Err: errors.New("out of order")})
		setReady(cp, "a", false)
		<-time.After(time.Hour)
		require.True(t, controllertest.Exists(cp, kind.Node, "", "a"), "nobody knows")
		stop()
		controllertest.WaitGone(cp, kind.Node, "", "a")
		require.Contains(t, reasons(cp, "a"), "DeletingNode")
		require.True(t, controllertest.Exists(cp, kind.Node, "", "late"))
	})
}

// TestNodeIsBackInTime makes a node ready while the controller still sees it as not ready.
func TestNodeIsBackInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		cp := start(t, c, controllertest.Remote(10*time.Second))
		c.AddInstance("a", cloud.Instance{})
		addNode(cp, "a")
		<-time.After(time.Minute)
		c.RemoveInstance("a")
		setReady(cp, "a", false)
		<-time.After(2 * time.Second)
		setReady(cp, "a", true)
		calls := c.Calls("Instance")
		<-time.After(time.Minute)
		require.Greater(t, c.Calls("Instance"), calls)
		require.True(t, controllertest.Exists(cp, kind.Node, "", "a"))
	})
}

func TestRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		require.NoError(t, c.CreateRoute(t.Context(), cloud.Route{Node: "gone", Range: netip.MustParsePrefix("10.244.1.0/24")}))
		cp := start(t, c)
		routes := func() string {
			cp.Idle()
			list, err := c.ListRoutes(t.Context())
			require.NoError(t, err)
			var out []string
			for _, r := range list {
				out = append(out, r.Node+"="+r.Range.String())
			}
			slices.Sort(out)
			return strings.Join(out, " ")
		}
		unavailable := func(node string) string {
			for _, cond := range controllertest.Get(cp, kind.Node, "", node).Status.Conditions {
				if cond.Type == corev1.NodeNetworkUnavailable {
					return string(cond.Status) + " " + cond.Reason
				}
			}
			return ""
		}
		require.Empty(t, routes(), "nobody needs it any more")
		for _, name := range []string{"a", "b"} {
			c.AddInstance(name, cloud.Instance{})
			addNode(cp, name)
		}
		cp.Idle()
		require.Empty(t, unavailable("a"), "nobody gives nodes ranges")
		c.Inject(cloudtest.Fault{Call: "CreateRoute", Count: 3, Err: errors.New("no route left")})
		for i, name := range []string{"a", "b"} {
			controllertest.Mutate(cp, kind.Node, "", name, func(n *corev1.Node) { n.Spec.PodCIDRs = []string{fmt.Sprintf("10.244.%d.0/24", i)} })
		}
		controllertest.WaitFor(cp, kind.Node, "", "b", func(*corev1.Node) bool { return unavailable("b") == "False RouteCreated" })
		<-time.After(time.Minute)
		require.Equal(t, "a=10.244.0.0/24 b=10.244.1.0/24", routes())
		require.Equal(t, "False RouteCreated", unavailable("a"))
		conditions := controllertest.Get(cp, kind.Node, "", "a").Status.Conditions
		require.Equal(t, corev1.NodeReady, conditions[len(conditions)-1].Type, "scripts read conditions[-1]")
		require.Contains(t, reasons(cp, "a")+reasons(cp, "b"), "FailedToCreateRoute")
		controllertest.Delete(cp, kind.Node, "", "a")
		require.Equal(t, "b=10.244.1.0/24", routes())
		addNode(cp, "c")
		cp.Idle()
		require.Equal(t, "True NoRouteCreated", unavailable("c"), "it gets a range like the others")
	})
}

// TestOnlyWhatThereIs checks that Services are ignored if the cloud has no load balancers.
func TestOnlyWhatThereIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cloudtest.Cloud{}
		cp := controllertest.New(t)
		require.NoError(t, cloud.New(cp.Manager, cloud.Config{Provider: struct {
			cloud.Provider
			cloud.Instances
		}{c, c}}))
		cp.Start()
		cp.Apply(service)
		cp.Idle()
		require.Empty(t, controllertest.Get(cp, kind.Service, "default", "web").Finalizers)
		require.Zero(t, c.Calls("ListRoutes"))
	})
}
