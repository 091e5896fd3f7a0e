package storeloop_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/reconcile/storeloop"
	"github.com/keelson-dev/keelson/store"
)

// This loop keeps an invoice for each order. Every member can run it, and only the leader works.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	if _, err := s.Put(ctx, store.PutRequest{Key: []byte("/orders/17"), Value: []byte("3 apples")}); err != nil {
		log.Fatal(err)
	}

	bill := func(ctx context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
		fence, err := storeloop.Fence(ctx)
		if err != nil {
			return reconcile.Result{}, err
		}
		_, err = s.Update(ctx, func(tx *store.Tx) error {
			if order, found := tx.Get([]byte("/orders/" + req.Key)); found {
				tx.Put([]byte("/invoices/"+req.Key), order)
			}
			return nil
		}, fence)
		return reconcile.Result{}, err
	}
	orders := storeloop.Prefix(s, "/orders/", func(id string) string { return id })
	loop, err := reconcile.New("billing", bill, reconcile.Config{Lead: storeloop.Election(s, "/billing", "a", 15*time.Second)}, orders)
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- loop.Run(ctx) }()
	if err := loop.Idle(ctx); err != nil {
		log.Fatal(err)
	}
	invoice, _, err := s.Get(ctx, []byte("/invoices/17"))
	cancel()
	fmt.Println(string(invoice.Value), err, <-done)
	// Output: 3 apples <nil> <nil>
}
