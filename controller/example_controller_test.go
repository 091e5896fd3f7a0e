package controller_test

import (
	"context"
	"fmt"
	"log"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/store"
)

// In a control plane, list Register in Config.Controllers. This example has its own manager and API server.
func ExampleDefine() {
	type Text struct {
		Text string `json:"text"`
	}
	type Greeting = kind.Object[Text, Text]
	greetings := kind.Must(kind.Define[Text, Text]("example.com/v1", "Greeting"))
	greeter := controller.Define(greetings, func(_ context.Context, _ client.Client, g *Greeting) (controller.Result, error) {
		g.Status.Text = "hello, " + g.Spec.Text
		return controller.Result{}, nil
	})

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = st.Close() }()
	server, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{greetings.Kind()}})
	if err != nil {
		log.Fatal(err)
	}
	m, err := controller.NewManager(server.Client(authn.System("example")), controller.ManagerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	m.AddStandby(server)
	if err := greeter.Register(m); err != nil {
		log.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()

	g := greetings.New()
	g.Namespace, g.Name, g.Spec.Text = "default", "first", "world"
	if _, err := client.For(m.Client(), greetings).Create(ctx, g); err != nil {
		log.Fatal(err)
	}
	g, err = controller.InformerFor(m, greetings).WaitFor(ctx, "default", "first", func(g *Greeting, exists bool) bool {
		return exists && g.Status.Text != ""
	})
	cancel()
	fmt.Println(g.Status.Text, err, <-done)
	// Output: hello, world <nil> <nil>
}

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

func ExampleManager() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = st.Close() }()
	server, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{kind.Lease.Kind()}})
	if err != nil {
		log.Fatal(err)
	}
	serving, stop := context.WithCancel(context.Background())
	defer stop()
	go func() { _ = server.Run(serving) }()
	c := server.Client(authn.System("example"))

	election := &controller.LeaderElection{Name: "example", Identity: "a"}
	m, err := controller.NewManager(c, controller.ManagerConfig{LeaderElection: election})
	if err != nil {
		log.Fatal(err)
	}
	m.Add(controller.RunnableFunc(func(ctx context.Context) error {
		fmt.Println("leading")
		cancel()
		return nil
	}))
	fmt.Println(m.Run(ctx))
	// Output:
	// leading
	// <nil>
}

func ExampleManager_Explain() {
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
	serving, stop := context.WithCancel(context.Background())
	defer stop()
	go func() { _ = server.Run(serving) }()
	c := server.Client(authn.System("example"))

	m, err := controller.NewManager(c, controller.ManagerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	_, err = controller.New(m, "letters", controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
		return controller.Result{Message: "1 of 2 stamps is missing"}, nil
	}), controller.Config{}, controller.For(kind.ConfigMap))
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()
	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name = "post", "letter"
	letter, _ := client.For(c, kind.ConfigMap).Create(ctx, cm)
	_ = m.Idle(ctx)
	for _, a := range m.Explain(letter) {
		fmt.Println(a.Controller, "says:", a.Message)
	}
	cancel()
	fmt.Println(<-done)
	// Output:
	// letters says: 1 of 2 stamps is missing
	// <nil>
}

func ExampleInformer() {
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
	serving, stop := context.WithCancel(context.Background())
	defer stop()
	go func() { _ = server.Run(serving) }()
	c := server.Client(authn.System("example"))

	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name = "default", "settings"
	cm.Data = map[string]string{"value": "blue"}
	_, _ = client.For(c, kind.ConfigMap).Create(ctx, cm)

	settings := controller.NewInformer(c, kind.ConfigMap, controller.InformerConfig{Namespace: "default"})
	done := make(chan error)
	go func() { done <- settings.Run(ctx) }()
	found, err := settings.WaitFor(ctx, "default", "settings", func(_ *corev1.ConfigMap, exists bool) bool { return exists })
	fmt.Println(found.Data["value"], err)
	fmt.Println(len(settings.List()), "in all")
	cancel()
	fmt.Println(<-done)
	// Output:
	// blue <nil>
	// 1 in all
	// <nil>
}

func ExampleRecorder() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = st.Close() }()
	server, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{kind.Event.Kind()}})
	if err != nil {
		log.Fatal(err)
	}
	serving, stop := context.WithCancel(context.Background())
	defer stop()
	go func() { _ = server.Run(serving) }()
	c := server.Client(authn.System("example"))

	r := controller.NewRecorder(c, "scheduler", "")
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	node := kind.Node.New()
	node.Name = "n1"
	for range 3 {
		r.Event(node, corev1.EventTypeWarning, "Full", "node %s has no room", node.Name)
	}
	_ = r.Idle(ctx)
	events, err := client.For(c, kind.Event).List(ctx)
	for _, e := range events.Items {
		fmt.Println(e.Namespace, e.InvolvedObject.Kind, e.Reason, e.Message, e.Count)
	}
	cancel()
	fmt.Println(err, <-done)
	// Output:
	// default Node Full node n1 has no room 3
	// <nil> <nil>
}

func ExampleQueue() {
	q := controller.NewQueue[string](controller.QueueConfig{})
	defer q.Close()
	q.Add("a")
	q.Add("b")
	q.Add("a") // already in it
	for range 2 {
		key, err := q.Get(context.Background())
		fmt.Println(key, err)
		q.Done(key)
	}
	fmt.Println(q.AddRateLimited("b"), q.AddRateLimited("b"))
	// Output:
	// a <nil>
	// b <nil>
	// 5ms 10ms
}
