package controller_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/keelson-dev/keelson/controller"
)

// A status page lists what fails or hangs in a manager.
func ExampleTrouble() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	m, err := controller.NewManager(nil, controller.ManagerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	imports, err := controller.New(m, "imports", controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
		return controller.Result{}, controller.Terminal(errors.New("line 3 has no price"))
	}), controller.Config{})
	if err != nil {
		log.Fatal(err)
	}
	imports.Enqueue(controller.Key{Name: "catalog"})
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()
	if err := m.Idle(ctx); err != nil {
		log.Fatal(err)
	}
	for _, trouble := range m.Troubles() {
		fmt.Printf("%s %s: attempt %d failed: %v\n", trouble.Controller, trouble.Key.Name, trouble.Failures, trouble.Err)
	}
	cancel()
	fmt.Println(<-done)
	// Output:
	// imports catalog: attempt 1 failed: line 3 has no price
	// <nil>
}
