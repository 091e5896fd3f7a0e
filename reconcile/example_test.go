package reconcile_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/keelson-dev/keelson/reconcile"
)

// This loop keeps a mailbox for each row of a table, and removes one whose row was deleted while the process was down.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	mailboxes := map[int]bool{7: true}

	users := reconcile.Poll(time.Minute, func(context.Context) (map[int]string, error) {
		return map[int]string{1: "v1", 2: "v4"}, nil // SELECT id, version FROM users
	})
	actual := func(_ context.Context, keys *reconcile.Keys[int]) error {
		for id := range mailboxes {
			keys.Enqueue(id) // it may be an orphan
		}
		return nil
	}
	loop, err := reconcile.New("mailboxes", func(_ context.Context, req reconcile.Request[int]) (reconcile.Result, error) {
		if req.Exists {
			mailboxes[req.Key] = true
		} else {
			delete(mailboxes, req.Key)
		}
		return reconcile.Result{}, nil
	}, reconcile.Config{Resync: time.Hour}, users, actual)
	if err != nil {
		log.Fatal(err)
	}

	done := make(chan error)
	go func() { done <- loop.Run(ctx) }()
	if err := loop.Idle(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(mailboxes, loop.Status(2).Cause)
	cancel()
	fmt.Println(<-done)
	// Output:
	// map[1:true 2:true] listed
	// <nil>
}

// A source can pass on the events of a channel.
func ExampleSource() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	pushes := make(chan string, 1)
	pushes <- "main"

	source := func(ctx context.Context, keys *reconcile.Keys[string]) error {
		keys.Complete() // there is nothing to list
		for {
			select {
			case branch := <-pushes:
				keys.Enqueue(branch)
			case <-ctx.Done():
				return nil
			}
		}
	}
	loop, err := reconcile.New("builds", func(_ context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
		fmt.Println("building", req.Key)
		cancel()
		return reconcile.Result{}, nil
	}, reconcile.Config{}, source)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(loop.Run(ctx))
	// Output:
	// building main
	// <nil>
}
