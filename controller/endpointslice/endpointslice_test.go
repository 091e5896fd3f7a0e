package endpointslice_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/endpointslice"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const serviceManifest = `
apiVersion: v1
kind: Service
metadata: {name: web, labels: {team: a}}
spec: {selector: {app: web}, clusterIP: None, ports: [{name: http, port: 80, targetPort: http}]}
---
apiVersion: v1
kind: Service
metadata: {name: own}
spec: {clusterIP: None, ports: [{port: 80}]}
---
apiVersion: v1
kind: Node
metadata: {name: node, labels: {topology.kubernetes.io/zone: z1}}
`

const podManifest = `
apiVersion: v1
kind: Pod
metadata: {name: NAME, labels: {app: web}}
spec: {nodeName: node, containers: [{name: c, image: i, ports: [{name: http, containerPort: 8080}]}]}
`

func run(cp *controllertest.ControlPlane, name, ip string, ready corev1.ConditionStatus) {
	cp.Apply(strings.ReplaceAll(podManifest, "NAME", name))
	controllertest.MutateStatus(cp, kind.Pod, "default", name, func(p *corev1.Pod) {
		p.Status.Phase, p.Status.PodIP, p.Status.PodIPs = corev1.PodRunning, ip, []corev1.PodIP{{IP: ip}}
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
	})
}

// state is "address ready serving terminating" of every endpoint of a Service.
func state(cp *controllertest.ControlPlane, service string) []string {
	var out []string
	for _, s := range controllertest.List(cp, kind.EndpointSlice, "default") {
		for _, e := range s.Endpoints {
			if s.Labels[discoveryv1.LabelServiceName] == service {
				out = append(out, fmt.Sprint(e.Addresses[0], " ", *e.Conditions.Ready, " ", *e.Conditions.Serving, " ", *e.Conditions.Terminating))
			}
		}
	}
	return out
}

func TestServiceFollowsPods(t *testing.T) {
	cp := controllertest.New(t)
	require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{}))
	cp.Start()
	cp.Apply(serviceManifest)
	cp.Idle()
	all := controllertest.List(cp, kind.EndpointSlice, "default")
	require.Len(t, all, 1, "an empty slice for web, nothing for the Service without selector")
	require.Empty(t, all[0].Endpoints)
	run(cp, "a", "10.0.0.1", corev1.ConditionTrue)
	run(cp, "b", "10.0.0.2", corev1.ConditionFalse)
	cp.Idle()
	require.Equal(t, []string{"10.0.0.1 true true false", "10.0.0.2 false false false"}, state(cp, "web"))
	s := controllertest.List(cp, kind.EndpointSlice, "default")[0]
	require.Equal(t, all[0].Name, s.Name, "the empty slice is used")
	require.Equal(t, map[string]string{
		"team": "a", "kubernetes.io/service-name": "web", "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io", "service.kubernetes.io/headless": "",
	}, s.Labels)
	require.EqualValues(t, 8080, *s.Ports[0].Port)
	require.Equal(t, "z1", *s.Endpoints[0].Zone)
	e := controllertest.Get(cp, kind.Endpoints, "default", "web")
	require.Equal(t, "10.0.0.1", e.Subsets[0].Addresses[0].IP)
	require.Equal(t, "10.0.0.2", e.Subsets[0].NotReadyAddresses[0].IP)

	controllertest.Delete(cp, kind.Pod, "default", "a") // bound: it stays for its grace period
	cp.Idle()
	require.Equal(t, []string{"10.0.0.1 false true true", "10.0.0.2 false false false"}, state(cp, "web"))
	require.Empty(t, controllertest.Get(cp, kind.Endpoints, "default", "web").Subsets[0].Addresses)
	controllertest.Delete(cp, kind.Pod, "default", "a", client.GracePeriod(0))
	controllertest.Mutate(cp, kind.Pod, "default", "b", func(p *corev1.Pod) { p.Labels["app"] = "other" })
	cp.Idle()
	require.Empty(t, state(cp, "web"))

	controllertest.Delete(cp, kind.EndpointSlice, "default", s.Name) // it is healed
	cp.Idle()
	require.Len(t, controllertest.List(cp, kind.EndpointSlice, "default"), 1)
	controllertest.Delete(cp, kind.Service, "default", "web")
	cp.Idle()
	require.Empty(t, controllertest.List(cp, kind.EndpointSlice, "default"))
	require.Empty(t, controllertest.List(cp, kind.Endpoints, "default"))
}

// TestChangesAreBatched: a change after a quiet time counts at once, those that follow it all together.
func TestChangesAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{BatchPeriod: 30 * time.Second}))
		cp.Start()
		cp.Apply(serviceManifest)
		cp.Idle()
		time.Sleep(30 * time.Second)
		run(cp, "a", "10.0.0.1", corev1.ConditionTrue)
		synctest.Wait()
		require.Len(t, state(cp, "web"), 1)
		for i, name := range []string{"b", "c"} {
			time.Sleep(10 * time.Second)
			run(cp, name, fmt.Sprintf("10.0.0.%d", 2+i), corev1.ConditionTrue)
			synctest.Wait()
			require.Len(t, state(cp, "web"), 1)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		require.Len(t, state(cp, "web"), 3)
	})
}

// TestPodsOfOneMachine has a Service with a pod that only its own machine reaches, whose address the API server would refuse.
func TestPodsOfOneMachine(t *testing.T) {
	cp := controllertest.New(t)
	require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{NoLoopback: true}))
	cp.Start()
	cp.Apply(serviceManifest)
	run(cp, "everywhere", "10.0.0.1", corev1.ConditionTrue)
	cp.Idle()
	run(cp, "process", "127.204.0.3", corev1.ConditionTrue)
	cp.Idle()
	require.Equal(t, []string{"10.0.0.1 true true false"}, state(cp, "web"))
	require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "everywhere", client.GracePeriod(0)))
	cp.Idle()
	require.Empty(t, state(cp, "web"), "the other pod does not keep it")
	web := controllertest.Get(cp, kind.Service, "default", "web")
	require.Contains(t, fmt.Sprint(cp.Manager.Explain(web)), "1 of its 1 pods are reached from their own machine only")
	require.True(t, slices.ContainsFunc(controllertest.List(cp, kind.Event, "default"), func(e *corev1.Event) bool {
		return e.Message == "Pod process is left out: only node node reaches its address 127.204.0.3. hostNetwork: true gives it the node's"
	}))
}

// TestChangesOfPodsOfOneMachineAreBatched: pods that are left out are looked at too.
func TestChangesOfPodsOfOneMachineAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{NoLoopback: true}))
		cp.Start()
		cp.Apply(serviceManifest)
		for i := range 20 {
			run(cp, fmt.Sprint("process-", i), fmt.Sprint("127.204.0.", i+1), corev1.ConditionTrue)
		}
		time.Sleep(time.Second)
		controllertest.Mutate(cp, kind.Pod, "default", "process-0", func(p *corev1.Pod) { p.Labels["changed"] = "yes" })
		synctest.Wait()
		run(cp, "everywhere", "10.0.0.1", corev1.ConditionTrue)
		synctest.Wait()
		require.Empty(t, state(cp, "web"))
		time.Sleep(time.Second)
		synctest.Wait()
		require.Len(t, state(cp, "web"), 1)
	})
}

func TestEndpointsOfOthersAreMirrored(t *testing.T) {
	cp := controllertest.New(t)
	require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{}))
	cp.Start()
	cp.Apply(serviceManifest + `
---
apiVersion: v1
kind: Endpoints
metadata: {name: own}
subsets:
- {addresses: [{ip: 192.0.2.1}], notReadyAddresses: [{ip: 192.0.2.2}], ports: [{port: 5432}]}
- {addresses: [{ip: 192.0.2.3}, {ip: "2001:db8::1"}], ports: [{port: 5432}]}
`)
	mirrored := func() (out []string) {
		cp.Idle()
		for _, s := range controllertest.List(cp, kind.EndpointSlice, "default") {
			if s.Labels[discoveryv1.LabelServiceName] == "own" && s.Labels[discoveryv1.LabelManagedBy] == "endpointslicemirroring-controller.k8s.io" {
				for _, e := range s.Endpoints {
					out = append(out, fmt.Sprint(s.AddressType, " ", e.Addresses[0], ":", *s.Ports[0].Port, " ", *e.Conditions.Ready))
				}
			}
		}
		return out
	}
	require.ElementsMatch(t, []string{"IPv4 192.0.2.1:5432 true", "IPv4 192.0.2.2:5432 false", "IPv4 192.0.2.3:5432 true", "IPv6 2001:db8::1:5432 true"}, mirrored())
	controllertest.Mutate(cp, kind.Endpoints, "default", "own", func(e *corev1.Endpoints) { e.Subsets = e.Subsets[:1] })
	require.ElementsMatch(t, []string{"IPv4 192.0.2.1:5432 true", "IPv4 192.0.2.2:5432 false"}, mirrored())
	controllertest.Mutate(cp, kind.Endpoints, "default", "own", func(e *corev1.Endpoints) { e.Labels = map[string]string{discoveryv1.LabelSkipMirror: "true"} })
	require.Empty(t, mirrored())
	controllertest.Mutate(cp, kind.Endpoints, "default", "own", func(e *corev1.Endpoints) { e.Labels = nil })
	require.Len(t, mirrored(), 2)
	controllertest.Delete(cp, kind.Endpoints, "default", "own")
	require.Empty(t, mirrored())
}

// Velero restores Endpoints before Services, with their labels and without their owner references.
func TestRestoredObjectsWaitForTheirService(t *testing.T) {
	cp := controllertest.New(t)
	require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{}))
	cp.Start()
	cp.Apply(`
apiVersion: v1
kind: Endpoints
metadata: {name: web, labels: {endpoints.kubernetes.io/managed-by: endpoint-controller}}
subsets: [{addresses: [{ip: 10.0.0.9}], ports: [{name: http, port: 8080}]}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web-1, labels: {kubernetes.io/service-name: web, endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}}
addressType: IPv4
endpoints: [{addresses: [10.0.0.9]}]
ports: [{name: http, port: 8080}]
`)
	cp.Idle()
	require.Len(t, controllertest.List(cp, kind.Endpoints, "default"), 1)
	require.Len(t, controllertest.List(cp, kind.EndpointSlice, "default"), 1)

	cp.Apply(serviceManifest)
	run(cp, "a", "10.0.0.1", corev1.ConditionTrue)
	cp.Idle()
	require.Equal(t, []string{"10.0.0.1 true true false"}, state(cp, "web"))
	require.Equal(t, "10.0.0.1", controllertest.Get(cp, kind.Endpoints, "default", "web").Subsets[0].Addresses[0].IP)

	controllertest.Delete(cp, kind.Service, "default", "web")
	cp.Idle()
	require.Empty(t, controllertest.List(cp, kind.Endpoints, "default"))
	require.Empty(t, controllertest.List(cp, kind.EndpointSlice, "default"))
}

func TestOrphanedEndpointsGoWithTheirService(t *testing.T) {
	cp := controllertest.New(t)
	require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{}))
	cp.Start()
	cp.Apply(serviceManifest)
	cp.Idle()
	services, endpoints := client.For(cp.Client, kind.Service), client.For(cp.Client, kind.Endpoints)
	svc := controllertest.Get(cp, kind.Service, "default", "web").DeepCopy()
	svc.Finalizers = []string{"example.com/orphan"}
	_, err := services.Update(t.Context(), svc)
	require.NoError(t, err)
	controllertest.Delete(cp, kind.Service, "default", "web")
	cp.Idle()

	e := controllertest.Get(cp, kind.Endpoints, "default", "web").DeepCopy()
	e.OwnerReferences = nil
	_, err = endpoints.Update(t.Context(), e)
	require.NoError(t, err)
	svc = controllertest.Get(cp, kind.Service, "default", "web").DeepCopy()
	svc.Finalizers = nil
	_, err = services.Update(t.Context(), svc)
	require.NoError(t, err)
	cp.Idle()
	require.Empty(t, controllertest.List(cp, kind.Endpoints, "default"))
}

func TestFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Timeout(24*time.Hour))
		require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{MaxEndpoints: 2}))
		k := kind.EndpointSlice.Kind()
		injected := []*controllertest.Injection{
			cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: k, Count: 2, LoseReply: true}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Update, Kind: k, Count: 3, Conflict: true}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Delete, Kind: k, Count: 1, Err: errors.New("refused")}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: kind.Endpoints.Kind(), Count: 1, LoseReply: true}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Watch, Kind: k, Count: 2, Err: controllertest.Expired()}),
		}
		cp.Start()
		cp.Apply(serviceManifest)
		var want []string
		for n := range 7 {
			run(cp, fmt.Sprint("pod-", n), fmt.Sprint("10.0.0.", n+1), corev1.ConditionTrue)
			cp.Faults.EndWatches(controllertest.Expired())
			<-time.After(time.Minute)
			want = append(want, fmt.Sprintf("10.0.0.%d true true false", n+1))
		}
		cp.Idle()
		require.ElementsMatch(t, want, state(cp, "web"))
		for n := range 7 {
			controllertest.Delete(cp, kind.Pod, "default", fmt.Sprint("pod-", n), client.GracePeriod(0))
			<-time.After(time.Minute)
		}
		cp.Idle()
		require.Empty(t, state(cp, "web"))
		require.Len(t, controllertest.List(cp, kind.EndpointSlice, "default"), 1)
		for n, i := range injected {
			require.Positive(t, i.Hits(), "fault %d", n)
		}
	})
}

func TestConfig(t *testing.T) {
	require.Error(t, endpointslice.New(nil, endpointslice.Config{}))
	cp := controllertest.New(t)
	require.ErrorContains(t, endpointslice.New(cp.Manager, endpointslice.Config{MaxEndpoints: 1001}), "MaxEndpoints")
}

func startWithPod(t *testing.T) *controllertest.ControlPlane {
	cp := controllertest.New(t)
	require.NoError(t, endpointslice.New(cp.Manager, endpointslice.Config{}))
	cp.Start()
	cp.Apply(serviceManifest)
	run(cp, "a", "10.0.0.1", corev1.ConditionTrue)
	cp.Idle()
	return cp
}

func TestEndpointsOfAServiceWithAFinalizerStayCurrent(t *testing.T) {
	cp := startWithPod(t)
	controllertest.Mutate(cp, kind.Service, "default", "web", func(s *corev1.Service) { s.Finalizers = []string{"example.com/hold"} })
	controllertest.Delete(cp, kind.Service, "default", "web")
	cp.Idle()
	slice := controllertest.List(cp, kind.EndpointSlice, "default")[0].Name
	controllertest.Mutate(cp, kind.EndpointSlice, "default", slice, func(s *discoveryv1.EndpointSlice) { s.OwnerReferences = nil })
	controllertest.Delete(cp, kind.Pod, "default", "a", client.GracePeriod(0))
	cp.Idle()
	require.Empty(t, state(cp, "web"))
	require.Empty(t, controllertest.Get(cp, kind.Endpoints, "default", "web").Subsets)
	require.Empty(t, controllertest.Get(cp, kind.EndpointSlice, "default", slice).OwnerReferences, "an orphan is not adopted")

	controllertest.Delete(cp, kind.EndpointSlice, "default", slice)
	controllertest.Delete(cp, kind.Endpoints, "default", "web")
	cp.Idle()
	require.Empty(t, controllertest.List(cp, kind.EndpointSlice, "default"))
	require.Empty(t, controllertest.List(cp, kind.Endpoints, "default"))
}

func TestEndpointsAreMirroredAfterTheSelectorIsRemoved(t *testing.T) {
	cp := startWithPod(t)
	controllertest.Mutate(cp, kind.Service, "default", "web", func(s *corev1.Service) { s.Spec.Selector = nil })
	cp.Idle()
	controllertest.Mutate(cp, kind.Endpoints, "default", "web", func(e *corev1.Endpoints) {
		e.Subsets[0].Addresses = []corev1.EndpointAddress{{IP: "192.0.2.7"}}
	})
	cp.Idle()
	var addresses []string
	for _, s := range controllertest.List(cp, kind.EndpointSlice, "default") {
		addresses = append(addresses, s.Endpoints[0].Addresses...)
	}
	require.ElementsMatch(t, []string{"10.0.0.1", "192.0.2.7"}, addresses, "the old slice stays, as in Kubernetes")
}
