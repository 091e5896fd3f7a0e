package podautoscaler_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
)

// queue is an application's own metric of waiting work.
type queue int64

func (q queue) External(_ context.Context, _ string, metric autoscalingv2.MetricIdentifier) ([]resource.Quantity, error) {
	if metric.Name != "waiting" {
		return nil, fmt.Errorf("no metric %s", metric.Name)
	}
	return []resource.Quantity{*resource.NewQuantity(int64(q), resource.DecimalSI)}, nil
}

func (queue) Pods(context.Context, string, labels.Selector, autoscalingv2.MetricIdentifier) (map[string]resource.Quantity, error) {
	return nil, errors.New("pods are not measured")
}

func (queue) Object(context.Context, string, autoscalingv2.CrossVersionObjectReference, autoscalingv2.MetricIdentifier) (resource.Quantity, error) {
	return resource.Quantity{}, errors.New("objects are not measured")
}

// Thirty tasks are waiting, and each worker should have at most ten.
func ExampleMetrics() {
	cluster, err := keelson.New(keelson.Config{PodAutoscaler: podautoscaler.Config{Metrics: queue(30)}})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	c := cluster.Client()
	if _, err := client.Apply(ctx, c, cluster.Kinds(), []byte(`
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec: {containers: [{name: worker, image: worker}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: worker}
spec:
  maxReplicas: 10
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  metrics:
  - type: External
    external: {metric: {name: waiting}, target: {type: AverageValue, averageValue: 10}}
`)); err != nil {
		log.Fatal(err)
	}
	deployments := controller.NewInformer(c, kind.Deployment, controller.InformerConfig{})
	watching, enough := context.WithCancel(ctx)
	watched := make(chan error, 1)
	go func() { watched <- deployments.Run(watching) }()
	d, err := deployments.WaitFor(ctx, "default", "worker", func(d *appsv1.Deployment, exists bool) bool { return exists && *d.Spec.Replicas > 1 })
	fmt.Println(*d.Spec.Replicas, "workers", err)
	enough()
	stop()
	fmt.Println(<-watched, <-ended)
	// Output:
	// 3 workers <nil>
	// <nil> <nil>
}
