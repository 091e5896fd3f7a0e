package podautoscaler_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controller/replicaset"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is a load, in millicores, that the pods share.
type world struct {
	pods  *controller.Informer[*corev1.Pod]
	load  atomic.Int64
	queue atomic.Int64
}

// Do responds like metrics.k8s.io.
func (w *world) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	selector, err := labels.Parse(req.List.LabelSelector)
	if err != nil {
		return nil, err
	}
	var resp client.Response
	for _, p := range w.pods.InNamespace(req.Namespace) {
		if _, ready := controller.PodReady(p); ready && selector.Matches(labels.Set(p.Labels)) {
			resp.Items = append(resp.Items, &metrics.PodMetrics{ObjectMeta: metav1.ObjectMeta{Name: p.Name}, Timestamp: metav1.Now(), Window: metav1.Duration{Duration: 10 * time.Second}})
		}
	}
	for _, p := range resp.Items {
		p.(*metrics.PodMetrics).Containers = []metrics.ContainerMetrics{{Name: "c", Usage: corev1.ResourceList{
			corev1.ResourceCPU: *resource.NewMilliQuantity(w.load.Load()/int64(len(resp.Items)), resource.DecimalSI)}}}
	}
	return &resp, nil
}

func (w *world) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, errors.New("no watches")
}

func (w *world) Pods(context.Context, string, labels.Selector, autoscalingv2.MetricIdentifier) (map[string]resource.Quantity, error) {
	return nil, errors.New("not measured")
}

func (w *world) Object(context.Context, string, autoscalingv2.CrossVersionObjectReference, autoscalingv2.MetricIdentifier) (resource.Quantity, error) {
	return resource.Quantity{}, errors.New("not measured")
}

func (w *world) External(context.Context, string, autoscalingv2.MetricIdentifier) ([]resource.Quantity, error) {
	return []resource.Quantity{*resource.NewQuantity(w.queue.Load(), resource.DecimalSI)}, nil
}

type plane struct {
	*controllertest.ControlPlane
	*world
	t *testing.T
}

func run(t *testing.T, test func(p *plane)) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Timeout(24*time.Hour))
		p := &plane{cp, &world{pods: controller.InformerFor(cp.Manager, kind.Pod)}, t}
		controllertest.AddNodeAgent(cp, controllertest.NodeAgent{})
		require.NoError(t, replicaset.New(cp.Manager, replicaset.Config{}))
		require.NoError(t, podautoscaler.New(cp.Manager, podautoscaler.Config{Kinds: cp.Server.Kinds, Usage: p.world, Metrics: p.world}))
		cp.Start()
		test(p)
	})
}

func (p *plane) apply(name, spec string) {
	p.t.Helper()
	p.Apply(fmt.Sprintf(`
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: %s}
spec:
  maxReplicas: 10
  scaleTargetRef: {apiVersion: apps/v1, kind: ReplicaSet, name: web}
%s
`, name, spec))
}

func (p *plane) target(replicas int) {
	p.t.Helper()
	p.Apply(fmt.Sprintf(`
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: web}
spec:
  replicas: %d
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {nodeName: n1, containers: [{name: c, image: i, resources: {requests: {cpu: 1}}}]}
`, replicas))
}

func (p *plane) after(d time.Duration) (replicas int32) {
	p.t.Helper()
	<-time.After(d) // of virtual time
	p.Idle()
	return *controllertest.Get(p.ControlPlane, kind.ReplicaSet, "default", "web").Spec.Replicas
}

func (p *plane) condition(name string, t autoscalingv2.HorizontalPodAutoscalerConditionType) string {
	p.t.Helper()
	for _, c := range controllertest.Get(p.ControlPlane, kind.HorizontalPodAutoscaler, "default", name).Status.Conditions {
		if c.Type == t {
			return fmt.Sprint(c.Status, " ", c.Reason)
		}
	}
	return ""
}

func TestLoadComesAndGoes(t *testing.T) {
	run(t, func(p *plane) {
		p.load.Store(500)
		p.target(1)
		p.apply("web", "  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]")
		require.Equal(p.t, int32(1), p.after(10*time.Minute))
		p.load.Store(3000)
		require.Equal(p.t, int32(6), p.after(10*time.Minute))
		a := controllertest.Get(p.ControlPlane, kind.HorizontalPodAutoscaler, "default", "web")
		require.Equal(p.t, int32(6), a.Status.CurrentReplicas)
		require.Equal(p.t, int32(50), *a.Status.CurrentMetrics[0].Resource.Current.AverageUtilization)
		require.Equal(p.t, a.Generation, *a.Status.ObservedGeneration)
		p.load.Store(0)
		require.Equal(p.t, int32(6), p.after(4*time.Minute), "it may come back")
		require.Equal(p.t, "True ScaleDownStabilized", p.condition("web", autoscalingv2.AbleToScale))
		require.Equal(p.t, int32(1), p.after(2*time.Minute))
		var rescaled int
		for _, e := range controllertest.List(p.ControlPlane, kind.Event, "default") {
			if e.Reason == "SuccessfulRescale" {
				rescaled++
			}
		}
		require.GreaterOrEqual(p.t, rescaled, 2)
	})
}

func TestQueueAndZero(t *testing.T) {
	run(t, func(p *plane) {
		p.target(1)
		p.apply("web", "  minReplicas: 0\n  metrics: [{type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: 10}}}]")
		require.Equal(p.t, int32(0), p.after(6*time.Minute))
		require.Equal(p.t, "True ScaledToZero", p.condition("web", autoscalingv2.ScaledToZero))
		p.queue.Store(35)
		require.Equal(p.t, int32(4), p.after(15*time.Second))
		p.target(0) // by a user
		require.Equal(p.t, int32(0), p.after(time.Hour))
		require.Equal(p.t, "False ScalingDisabled", p.condition("web", autoscalingv2.ScalingActive))
	})
}

// A kind without a Go type can be a target too, in any version that the HPA names.
func TestCustomTarget(t *testing.T) {
	run(t, func(p *plane) {
		p.Apply(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: fleets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: fleets, singular: fleet, kind: Fleet, listKind: FleetList}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size, labelSelectorPath: .status.selector}
`)
		p.Apply(`
apiVersion: example.com/v1
kind: Fleet
metadata: {name: lobby}
spec: {size: 1}
`)
		fleets, ok := p.Server.Kinds().ByKind(schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Fleet"})
		require.True(p.t, ok)
		fleet := kind.Untyped(fleets)
		set := func(u kind.Instance, value any, path ...string) {
			require.NoError(p.t, unstructured.SetNestedField(u.(*unstructured.Unstructured).Object, value, path...))
		}
		controllertest.MutateStatus(p.ControlPlane, fleet, "default", "lobby", func(u kind.Instance) { set(u, "app=lobby", "status", "selector") })
		p.queue.Store(30)
		p.Apply(`
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: lobby}
spec:
  maxReplicas: 10
  scaleTargetRef: {apiVersion: example.com/v0, kind: Fleet, name: lobby}
  metrics: [{type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: 10}}}]
`)
		p.Idle()
		size, _, err := unstructured.NestedInt64(controllertest.Get(p.ControlPlane, fleet, "default", "lobby").(*unstructured.Unstructured).Object, "spec", "size")
		require.NoError(p.t, err)
		require.Equal(p.t, int64(3), size)
	})
}

func TestWhatGoesWrong(t *testing.T) {
	run(t, func(p *plane) {
		p.apply("web", "  metrics: [{type: Pods, pods: {metric: {name: x}, target: {type: AverageValue, averageValue: 10}}}]")
		p.Idle()
		require.Equal(p.t, "False FailedGetScale", p.condition("web", autoscalingv2.AbleToScale))
		p.target(2)
		require.Equal(p.t, int32(2), p.after(time.Minute))
		require.Equal(p.t, "True SucceededGetScale", p.condition("web", autoscalingv2.AbleToScale))
		require.Equal(p.t, "False FailedGetPodsMetric", p.condition("web", autoscalingv2.ScalingActive))
		p.apply("rival", "  minReplicas: 1")
		p.after(time.Minute)
		require.Equal(p.t, "False AmbiguousSelector", p.condition("rival", autoscalingv2.ScalingActive))
		controllertest.Delete(p.ControlPlane, kind.HorizontalPodAutoscaler, "default", "web")
		p.after(time.Minute)
		require.Equal(p.t, "True ValidMetricFound", p.condition("rival", autoscalingv2.ScalingActive))
		p.Faults.Inject(controllertest.Fault{Verb: client.Update, Kind: kind.ReplicaSet.Kind(), Err: errors.New("injected"), Count: 1000})
		p.load.Store(10000)
		<-time.After(6 * time.Minute)
		require.Equal(p.t, "False FailedUpdateScale", p.condition("rival", autoscalingv2.AbleToScale))
	})
}

func TestAnAutoscalerWithAFinalizerKeepsScaling(t *testing.T) {
	run(t, func(p *plane) {
		p.target(1)
		p.queue.Store(1)
		p.apply("web", "  metrics: [{type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: 1}}}]")
		controllertest.Mutate(p.ControlPlane, kind.HorizontalPodAutoscaler, "default", "web", func(a *autoscalingv2.HorizontalPodAutoscaler) {
			a.Finalizers = []string{"example.com/hold"}
		})
		controllertest.Delete(p.ControlPlane, kind.HorizontalPodAutoscaler, "default", "web")
		p.Idle()
		p.queue.Store(3)
		require.EqualValues(t, 3, p.after(time.Minute))
	})
}
