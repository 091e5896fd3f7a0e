package controller_test

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// A Topic keeps one ConfigMap for each of its partitions. Their names are generated, so a stale list would cause too many.
func ExampleListOwned() {
	type Partitions struct {
		Count int `json:"count"`
	}
	type Topic = kind.Object[Partitions, Partitions]
	topics := kind.Must(kind.Define[Partitions, Partitions]("example.com/v1", "Topic"))

	grow := func(ctx context.Context, c client.Client, topic *Topic) (controller.Result, error) {
		partitions, err := controller.ListOwned(ctx, kind.ConfigMap)
		if err != nil {
			return controller.Result{}, err
		}
		topic.Status.Count = len(partitions)

		for range topic.Spec.Count - len(partitions) {
			partition := &corev1.ConfigMap{Namespace: topic.Namespace, GenerateName: topic.Name + "-"}
			if err := controller.Own(topic, partition, topics.Kind()); err != nil {
				return controller.Result{}, err
			}
			if _, err := client.For(c, kind.ConfigMap).Create(ctx, partition); err != nil {
				return controller.Result{}, err
			}
		}
		return controller.Result{}, nil
	}
	grower := controller.Define(topics, grow).Owns(kind.ConfigMap)
	_ = grower // list it among the application's parts
}
