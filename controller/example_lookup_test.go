package controller_test

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// A Page is rendered again when the ConfigMap with its template changes.
func ExampleLookup() {
	type PageSpec struct {
		Template string `json:"template"`
	}
	type PageStatus struct {
		Text string `json:"text"`
	}
	type Page = kind.Object[PageSpec, PageStatus]
	pages := kind.Must(kind.Define[PageSpec, PageStatus]("example.com/v1", "Page"))
	render := func(ctx context.Context, c client.Client, page *Page) (controller.Result, error) {
		template, err := client.For(c, kind.ConfigMap).Get(ctx, page.Namespace, page.Spec.Template)
		if err == nil {
			page.Status.Text = template.Data["text"]
		}
		return controller.Result{}, err
	}

	usersOf := func(ctx context.Context, c client.Client, template *corev1.ConfigMap) (keys []controller.Key, _ error) {
		all, err := client.For(c, pages).List(ctx, client.InNamespace(template.Namespace))
		for _, page := range all.Items {
			if page.Spec.Template == template.Name {
				keys = append(keys, controller.KeyOf(page))
			}
		}
		return keys, err
	}
	renderer := controller.Define(pages, render, controller.Lookup(kind.ConfigMap, usersOf))
	_ = renderer // list it among the application's parts
}
