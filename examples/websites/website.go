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

type WebsiteSpec struct {
	Servers int32 `json:"servers"`
}

type WebsiteStatus struct {
	Ready int32 `json:"ready"`
}

type Website = kind.Object[WebsiteSpec, WebsiteStatus]

var websites = kind.Must(kind.Define[WebsiteSpec, WebsiteStatus]("web.example.com/v1", "Website"))

// addWebsites registers a controller that keeps one Deployment for each Website.
func addWebsites(m *controller.Manager) error {
	cache := controller.InformerFor(m, websites)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		website, ok := cache.Get(key.Namespace, key.Name)
		if !ok || website.DeletionTimestamp != nil {
			return controller.Result{}, nil // the garbage collector deletes the Deployment
		}
		desired := deploymentFor(website)
		if err := controller.Own(website, desired, websites.Kind()); err != nil {
			return controller.Result{}, err
		}
		deployment, err := client.For(m.Client(), kind.Deployment).Apply(ctx, desired, client.ManagedBy("websites"), client.Force())
		if err != nil {
			return controller.Result{}, err // retried with exponential backoff
		}
		_, err = client.For(m.Client(), websites).MutateStatus(ctx, key.Namespace, key.Name, func(f *Website) error {
			f.Status.Ready = deployment.Status.ReadyReplicas
			return nil
		})
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	_, err := controller.New(m, "websites", controller.ReconcilerFunc(reconcile), controller.Config{},
		controller.For(websites), controller.Owns(kind.Deployment, websites))
	return err
}

func deploymentFor(website *Website) *appsv1.Deployment {
	labels := map[string]string{"website": website.Name}
	d := kind.Deployment.New()
	d.Namespace, d.Name = website.Namespace, website.Name
	d.Spec.Replicas = new(website.Spec.Servers)
	d.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
	d.Spec.Template.Labels = labels
	d.Spec.Template.Spec.Containers = []corev1.Container{{Name: "server", Image: "web", Command: []string{"sleep", "3600"}}}
	return d
}
