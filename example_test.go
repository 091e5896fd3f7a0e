package keelson_test

import (
	"context"
	"fmt"
	"log"
	"os"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
	"github.com/keelson-dev/keelson/store/concurrency"
)

func ExampleNew() {
	cluster, err := keelson.New(keelson.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()

	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name = "default", "first"
	cm, err = client.For(cluster.Client(), kind.ConfigMap).Create(ctx, cm) // waits until the cluster is ready
	fmt.Println(cm.Name, err)
	stop()
	fmt.Println(<-ended)
	// Output:
	// first <nil>
	// <nil>
}

// This example adds a node to a running cluster. The fake runtime simulates its pods.
func ExampleCluster_NewNode() {
	cluster, err := keelson.New(keelson.Config{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 3)
	go func() { ended <- cluster.Run(ctx) }()
	node, err := cluster.NewNode(ctx, keelson.NodeConfig{Name: "rack-1", Runtime: runtimetest.New(runtimetest.Config{})})
	if err != nil {
		log.Fatal(err)
	}
	onNode, stopNode := context.WithCancel(ctx)
	go func() { ended <- node.Run(onNode) }()

	if _, err := client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {containers: [{name: web, image: web}]}
`)); err != nil {
		log.Fatal(err)
	}
	pods := controller.NewInformer(cluster.Client(), kind.Pod, controller.InformerConfig{Namespace: "default"})
	go func() { ended <- pods.Run(ctx) }()
	pod, err := pods.WaitFor(ctx, "default", "web", func(p *corev1.Pod, exists bool) bool {
		_, ready := controller.PodReady(p)
		return exists && ready
	})
	fmt.Println(pod.Name, "is ready on", pod.Spec.NodeName, err)

	stopNode()
	fmt.Println(<-ended, node.Close())
	stop()
	fmt.Println(<-ended, <-ended)
	// Output:
	// web is ready on rack-1 <nil>
	// <nil> <nil>
	// <nil> <nil>
}

// This example uses the cluster's store for the application's own leader election.
func ExampleCluster_Store() {
	cluster, err := keelson.New(keelson.Config{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	s, err := cluster.Store(ctx)
	if err != nil {
		log.Fatal(err)
	}
	session, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{})
	if err != nil {
		log.Fatal(err)
	}
	billing := concurrency.NewElection(session, "app/billing")
	fmt.Println(billing.Campaign(ctx, "rack-1"))
	leader, err := billing.Leader(ctx)
	fmt.Println(string(leader.Value), err)

	fmt.Println(session.Close())
	stop()
	fmt.Println(<-ended)
	// Output:
	// <nil>
	// rack-1 <nil>
	// <nil>
	// <nil>
}

// This admission plugin reads from its own cluster, to allow at most one ConfigMap in the default namespace.
func ExampleConfig_admission() {
	var cluster *keelson.Cluster
	one := admission.Plugin{Name: "one", Validate: func(ctx context.Context, r *admission.Request) error {
		if r.Verb != client.Create || !r.Kind.Is(kind.ConfigMap.Kind()) || r.Namespace != "default" {
			return nil
		}
		page, err := client.For(cluster.Client(), kind.ConfigMap).List(ctx, client.InNamespace(r.Namespace))
		if err == nil && len(page.Items) > 0 {
			err = admission.Forbidden(r, "there is one already")
		}
		return err
	}}
	cluster, err := keelson.New(keelson.Config{Admission: []admission.Plugin{one}})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	for _, name := range []string{"first", "second"} {
		cm := kind.ConfigMap.New()
		cm.Namespace, cm.Name = "default", name
		_, err := client.For(cluster.Client(), kind.ConfigMap).Create(ctx, cm)
		fmt.Println(err)
	}
	stop()
	fmt.Println(<-ended)
	// Output:
	// <nil>
	// configmaps "second" is forbidden: there is one already
	// <nil>
}

// This cluster has only the store and the API server.
func ExamplePart() {
	cluster, err := keelson.New(keelson.Config{Without: keelson.Controllers | keelson.Scheduler})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	_, err = cluster.Explain(ctx, kind.Pod.New())
	fmt.Println(err)
	stop()
	fmt.Println(<-ended)
	// Output:
	// keelson: this cluster runs without a scheduler
	// <nil>
}

// This example changes a kind's storage version over three releases of an application: the first stores v1, the second
// migrates to v2, and the third drops v1.
func ExampleCluster_Migrate() {
	type oldSpec struct {
		Name string `json:"name"`
	}
	type newSpec struct {
		Title string `json:"title"`
	}
	type status struct{}
	v1 := kind.Must(kind.Define[oldSpec, status]("example.com/v1", "Book"))
	v2 := kind.Must(kind.Define[newSpec, status]("example.com/v2", "Book"))
	both := []*kind.Kind{v2.Kind(), v1.Version(kind.Conversions(v2,
		func(o *kind.Object[oldSpec, status]) (*kind.Object[newSpec, status], error) {
			return &kind.Object[newSpec, status]{ObjectMeta: o.ObjectMeta, Spec: newSpec{o.Spec.Name}}, nil
		},
		func(n *kind.Object[newSpec, status]) (*kind.Object[oldSpec, status], error) {
			return &kind.Object[oldSpec, status]{ObjectMeta: n.ObjectMeta, Spec: oldSpec{n.Spec.Title}}, nil
		})).Kind()}

	dir, err := os.MkdirTemp("", "books")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = os.RemoveAll(dir) }()
	release := func(do func(ctx context.Context, c *keelson.Cluster) error, kinds ...*kind.Kind) {
		cluster, err := keelson.New(keelson.Config{DataDir: dir, Kinds: kinds})
		if err != nil {
			fmt.Println(err)
			return
		}
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- cluster.Run(ctx) }()
		if err := do(ctx, cluster); err != nil {
			fmt.Println(err)
		}
		stop()
		<-ended
	}
	release(func(ctx context.Context, c *keelson.Cluster) error {
		book := v1.New()
		book.Namespace, book.Name, book.Spec.Name = "default", "moby", "Moby-Dick"
		_, err := client.For(c.Client(), v1).Create(ctx, book)
		return err
	}, v1.Kind())
	release(func(ctx context.Context, c *keelson.Cluster) error {
		_, err := c.Migrate(ctx, v2.Kind(), func(m apiserver.Migration) { fmt.Println(m.Done, "of", m.Objects) })
		return err
	}, both...)
	release(func(ctx context.Context, c *keelson.Cluster) error {
		book, err := client.For(c.Client(), v2).Get(ctx, "default", "moby")
		fmt.Println(book.Spec.Title)
		return err
	}, v2.Kind())
	// Output:
	// 0 of 1
	// 1 of 1
	// Moby-Dick
}
