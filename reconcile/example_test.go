package reconcile_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/reconcile"
)

// This loop keeps a mailbox for each row of a table, and removes one whose row was deleted while the process was down.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	mailboxes := map[int]bool{7: true}
	table := map[int]string{1: "v1", 2: "v4"}

	users := reconcile.Poll(time.Minute, func(context.Context) (map[int]string, error) {
		return table, nil // SELECT id, version FROM users
	})
	actual := func(_ context.Context, keys *reconcile.Keys[int]) error {
		for id := range mailboxes {
			keys.Enqueue(id) // it may be an orphan
		}
		return nil
	}
	loop, err := reconcile.New("mailboxes", func(_ context.Context, req reconcile.Request[int]) (reconcile.Result, error) {
		// req.Exists is as old as the last poll, so it cannot justify deleting mail.
		if _, found := table[req.Key]; found { // SELECT 1 FROM users WHERE id = $1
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

// A source that lists and then watches reports which keys exist.
func ExampleKeys() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	merged := make(chan string, 1)
	repository := map[string]bool{"fix-login": true}

	branches := func(ctx context.Context, keys *reconcile.Keys[string]) error {
		keys.Add("fix-login")
		keys.Complete()
		for {
			select {
			case branch := <-merged:
				keys.Remove(branch)
			case <-ctx.Done():
				return nil
			}
		}
	}
	loop, err := reconcile.New("previews", func(_ context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
		switch {
		case req.Exists:
			fmt.Printf("deploying %s (%s)\n", req.Key, req.Cause)
			delete(repository, req.Key)
			merged <- req.Key
		case repository[req.Key]:
			// The branch has been pushed again, which the source has yet to report.
		default:
			fmt.Printf("deleting %s (%s)\n", req.Key, req.Cause)
			cancel()
		}
		return reconcile.Result{}, nil
	}, reconcile.Config{}, branches)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(loop.Run(ctx))
	// Output:
	// deploying fix-login (listed)
	// deleting fix-login (removed)
	// <nil>
}

// This loop orders certificates from a service with a rate limit, and a status page shows how far each has come.
func ExampleLoop_Status() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	domains := reconcile.Poll(time.Minute, func(context.Context) (map[string]bool, error) {
		return map[string]bool{"a.example": true, "b.example": true, "*.example": true}, nil
	})
	order := func(_ context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
		switch req.Key {
		case "*.example":
			return reconcile.Result{}, reconcile.Terminal(errors.New("wildcards are not supported"))
		case "b.example":
			return reconcile.Result{}, errors.New("the service is unavailable")
		}
		return reconcile.Result{Message: "waiting for DNS", RequeueAfter: time.Hour, MinInterval: time.Minute}, nil
	}
	loop, err := reconcile.New("certificates", order, reconcile.Config{
		Workers: 4, Timeout: time.Minute,
		Rate: 1, Burst: 10,
		BaseDelay: 10 * time.Minute, MaxDelay: time.Hour,
		Metrics: prometheus.NewRegistry(),
	}, domains)
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- loop.Run(ctx) }()
	if err := loop.Idle(ctx); err != nil {
		log.Fatal(err)
	}

	for _, domain := range []string{"a.example", "b.example", "*.example", "c.example"} {
		fmt.Printf("%s: %s\n", domain, describeStatus(loop.Status(domain)))
	}
	fmt.Println("health:", loop.Health())
	cancel()
	fmt.Println(<-done)
	// Output:
	// a.example: waiting for DNS
	// b.example: attempt 1 failed: the service is unavailable
	// *.example: gave up: wildcards are not supported
	// c.example: unknown
	// health: <nil>
	// <nil>
}

func describeStatus(s reconcile.Status) string {
	switch {
	case !s.Exists:
		return "unknown"
	case !s.Running.IsZero():
		return fmt.Sprint("running for ", time.Since(s.Running))
	case !s.Queued.IsZero():
		return fmt.Sprint("queued for ", time.Since(s.Queued))
	case s.Err != nil && s.Next.IsZero():
		return fmt.Sprint("gave up: ", s.Err)
	case s.Err != nil:
		return fmt.Sprintf("attempt %d failed: %v", s.Failures, s.Err)
	case s.Message != "":
		return s.Message
	}
	return fmt.Sprintf("reconciled at %s in %s", s.Began.Format(time.TimeOnly), s.Took)
}

// A loop needs no source if the application, such as a webhook's handler, enqueues its keys.
func ExampleLoop_Enqueue() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	loop, err := reconcile.New("mirrors", func(_ context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
		fmt.Println("fetching", req.Key)
		cancel()
		return reconcile.Result{}, nil
	}, reconcile.Config{})
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- loop.Run(ctx) }()
	if err := loop.WaitSynced(ctx); err != nil { // accept requests only once the workers run
		log.Fatal(err)
	}
	loop.Enqueue("website.git")
	fmt.Println(<-done)
	// Output:
	// fetching website.git
	// <nil>
}

// A status page lists the keys that fail or hang. The loop stays healthy, so one bad key does not fail a probe.
func ExampleTrouble() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	loop, err := reconcile.New("imports", func(context.Context, reconcile.Request[string]) (reconcile.Result, error) {
		return reconcile.Result{}, reconcile.Terminal(errors.New("line 3 has no price"))
	}, reconcile.Config{})
	if err != nil {
		log.Fatal(err)
	}
	loop.Enqueue("catalog.csv")
	done := make(chan error)
	go func() { done <- loop.Run(ctx) }()
	if err := loop.Idle(ctx); err != nil {
		log.Fatal(err)
	}
	for _, trouble := range loop.Troubles() {
		fmt.Printf("%s: attempt %d failed: %v\n", trouble.Key, trouble.Failures, trouble.Err)
	}
	fmt.Println("health:", loop.Health())
	cancel()
	fmt.Println(<-done)
	// Output:
	// catalog.csv: attempt 1 failed: line 3 has no price
	// health: <nil>
	// <nil>
}
