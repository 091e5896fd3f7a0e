package controller_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/fixture"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/store"
)

// Each built-in controller is a package whose New adds it to a Manager. These three give each namespace a ServiceAccount, and each
// Deployment its pods.
func Example_builtInControllers() {
	ctx, cancel := context.WithCancel(context.Background())
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer st.Close()
	server, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds()})
	if err != nil {
		log.Fatal(err)
	}
	c := server.Client(authn.System("example"))

	manager, err := controller.NewManager(c, controller.ManagerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(
		fixture.New(manager, kind.ServiceAccount, "default", nil),
		deployment.New(manager, deployment.Config{}),
		replicaset.New(manager, replicaset.Config{}),
	); err != nil {
		log.Fatal(err)
	}
	accounts, deployments := controller.InformerFor(manager, kind.ServiceAccount), controller.InformerFor(manager, kind.Deployment)

	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = server.Run(ctx) })
	running.Go(func() { _ = manager.Run(ctx) })

	if _, err := client.Apply(ctx, c, server.Kinds(), []byte(`
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: shop, name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}
`)); err != nil {
		log.Fatal(err)
	}

	account, err := accounts.WaitFor(ctx, "shop", "default", func(_ *corev1.ServiceAccount, exists bool) bool { return exists })
	if err != nil {
		log.Fatal(err)
	}
	web, err := deployments.WaitFor(ctx, "shop", "web", func(d *appsv1.Deployment, exists bool) bool {
		return exists && d.Status.Replicas == 2
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the namespace has the ServiceAccount", account.Name)
	fmt.Println(web.Name, "has", web.Status.Replicas, "pods")
	// Output:
	// the namespace has the ServiceAccount default
	// web has 2 pods
}
