package controller_test

import (
	"context"
	"fmt"
	"log"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/store"
)

// This controller runs against an API server in memory. Any other client.Client works too.
func ExampleController() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = st.Close() }()
	server, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{kind.ConfigMap.Kind()}})
	if err != nil {
		log.Fatal(err)
	}
	m, err := controller.NewManager(server.Client(authn.System("example")), controller.ManagerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	m.AddStandby(server)

	settings := controller.InformerFor(m, kind.ConfigMap)
	reconciler := controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		if cm, ok := settings.Get(key.Namespace, key.Name); ok {
			fmt.Println(key, "is", cm.Data["value"], "because:", controller.Trigger(ctx))
		}
		return controller.Result{}, nil
	})
	if _, err := controller.New(m, "settings", reconciler, controller.Config{Workers: 2}, controller.For(kind.ConfigMap)); err != nil {
		log.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()

	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name, cm.Data = "default", "color", map[string]string{"value": "blue"}
	if _, err := client.For(m.Client(), kind.ConfigMap).Create(ctx, cm); err != nil {
		log.Fatal(err)
	}
	if err := m.Idle(ctx); err != nil {
		log.Fatal(err)
	}
	cancel()
	fmt.Println(<-done)
	// Output:
	// default/color is blue because: ConfigMap default/color added
	// <nil>
}
