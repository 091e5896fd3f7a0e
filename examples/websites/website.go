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

var websiteController = controller.Define(websites, deploy).Owns(kind.Deployment)

// deploy keeps one Deployment for a Website, and sets the Website's status.
func deploy(ctx context.Context, c client.Client, website *Website) (controller.Result, error) {
	desired := deploymentFor(website)
	if err := controller.Own(website, desired, websites.Kind()); err != nil {
		return controller.Result{}, err
	}
	deployment, err := client.For(c, kind.Deployment).Apply(ctx, desired, client.ManagedBy("websites"), client.Force())
	if err != nil {
		return controller.Result{}, err // retried with exponential backoff
	}
	website.Status.Ready = deployment.Status.ReadyReplicas
	return controller.Result{}, nil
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
