package main

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

type FleetSpec struct {
	Servers int32 `json:"servers"`
}

type FleetStatus struct {
	Ready int32 `json:"ready"`
}

type Fleet = kind.Object[FleetSpec, FleetStatus]

var fleets = kind.Must(kind.Define[FleetSpec, FleetStatus]("games.example.com/v1", "Fleet"))

// addFleets registers a controller that keeps one Deployment for each Fleet.
func addFleets(m *controller.Manager) error {
	cache := controller.InformerFor(m, fleets)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		fleet, ok := cache.Get(key.Namespace, key.Name)
		if !ok || fleet.DeletionTimestamp != nil {
			return controller.Result{}, nil // the garbage collector deletes the Deployment
		}
		desired := deploymentFor(fleet)
		if err := controller.Own(fleet, desired, fleets.Kind()); err != nil {
			return controller.Result{}, err
		}
		deployment, err := client.For(m.Client(), kind.Deployment).Apply(ctx, desired, client.ManagedBy("fleets"), client.Force())
		if err != nil {
			return controller.Result{}, err // retried with exponential backoff
		}
		_, err = client.For(m.Client(), fleets).MutateStatus(ctx, key.Namespace, key.Name, func(f *Fleet) error {
			f.Status.Ready = deployment.Status.ReadyReplicas
			return nil
		})
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	_, err := controller.New(m, "fleets", controller.ReconcilerFunc(reconcile), controller.Config{},
		controller.For(fleets), controller.Owns(kind.Deployment, fleets))
	return err
}

func deploymentFor(fleet *Fleet) *appsv1.Deployment {
	labels := map[string]string{"fleet": fleet.Name}
	d := kind.Deployment.New()
	d.Namespace, d.Name = fleet.Namespace, fleet.Name
	d.Spec.Replicas = new(fleet.Spec.Servers)
	d.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
	d.Spec.Template.Labels = labels
	d.Spec.Template.Spec.Containers = []corev1.Container{{Name: "server", Image: "game", Command: []string{"sleep", "3600"}}}
	return d
}
