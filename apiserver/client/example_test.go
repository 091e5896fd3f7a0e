package client_test

import (
	"context"
	"fmt"
	"log"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

func ExampleTyped() {
	ctx := context.Background()
	s, stop, err := serve(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fleets := client.For(s.Client(authn.System("demo")), fleets)
	f, err := fleets.Create(ctx, newFleet("lobby", 3))
	fmt.Println(f.Name, f.Spec.Size, err)
	f, err = fleets.Mutate(ctx, "default", "lobby", func(f *fleet) error { f.Spec.Size = 5; return nil })
	fmt.Println(f.Name, f.Spec.Size, err)
	fmt.Println(fleets.Delete(ctx, "default", "lobby"), stop())
	// Output:
	// lobby 3 <nil>
	// lobby 5 <nil>
	// <nil> <nil>
}

// The loop keeps a copy of each fleet's size, until there is no fleet left.
func ExampleTyped_ListAndWatch() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s, stop, err := serve(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = stop() }()
	c := s.Client(authn.System("demo"))
	if _, err := client.For(c, fleets).Create(ctx, newFleet("lobby", 3)); err != nil {
		log.Fatal(err)
	}

	changed := func(event client.EventType, sizes map[string]int32) {
		fmt.Println(event, sizes)
		switch event {
		case client.Synced:
			fmt.Println("delete:", client.For(c, fleets).Delete(ctx, "default", "lobby"))
		case client.Deleted:
			cancel()
		}
	}

	sizes := map[string]int32{}
	for delta, err := range client.For(c, fleets).ListAndWatch(ctx, client.InNamespace("default")) {
		if err != nil {
			log.Print(err) // the loop ends by itself unless a retry can help
			continue
		}
		switch delta.Type {
		case client.Reset:
			clear(sizes)
		case client.Added, client.Modified:
			sizes[delta.Object.Name] = delta.Object.Spec.Size
		case client.Deleted, client.Undecodable:
			delete(sizes, delta.Object.Name)
		}
		changed(delta.Type, sizes)
	}
	// Output:
	// RESET map[]
	// ADDED map[lobby:3]
	// SYNCED map[lobby:3]
	// delete: <nil>
	// DELETED map[]
}

// Options vary a single request.
func ExampleOption() {
	ctx := context.Background()
	s, stop, err := serve(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fleets := client.For(s.Client(authn.System("demo")), fleets)
	for _, name := range []string{"duel", "lobby"} {
		f := newFleet(name, 3)
		f.Labels = map[string]string{"game": "chess"}
		if _, err := fleets.Create(ctx, f); err != nil {
			fmt.Println(err)
			return
		}
	}

	// List in pages of one.
	chess := client.Labels(labels.SelectorFromSet(labels.Set{"game": "chess"}))
	first, err := fleets.List(ctx, chess, client.Limit(1))
	if err != nil {
		fmt.Println(err)
		return
	}
	duel := first.Items[0]
	rest, err := fleets.List(ctx, chess, client.Continue(first.Continue))
	fmt.Println(duel.Name, "and", len(rest.Items), "more", err)

	// Rehearse a deletion, then delete the object if it is unchanged.
	fmt.Println(fleets.Delete(ctx, "default", "duel", client.DryRun()))
	background := client.Propagation(metav1.DeletePropagationBackground)
	fmt.Println(fleets.Delete(ctx, "default", "duel", client.IfVersion(duel.ResourceVersion), client.GracePeriod(0), background))
	fmt.Println(client.IgnoreNotFound(fleets.Delete(ctx, "default", "duel")))

	before, err := fleets.List(ctx, client.AtRevision(first.Revision))
	fmt.Println(len(before.Items), "before the deletion", err, stop())
	// Output:
	// duel and 1 more <nil>
	// <nil>
	// <nil>
	// <nil>
	// 2 before the deletion <nil> <nil>
}

// A snapshot and the watcher that continues it see every object once.
func ExampleOpen() {
	ctx := context.Background()
	s, stop, err := serve(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	c := s.Client(authn.System("demo"))
	_, err = client.For(c, fleets).Create(ctx, newFleet("lobby", 3))
	fmt.Println(err)
	view, err := client.Open(ctx, c, &client.Request{Verb: client.List, Kind: fleets.Kind(), Namespace: "default"})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, item := range view.Items {
		fmt.Println("there is", item.GetName())
	}
	_, err = client.For(c, fleets).Create(ctx, newFleet("duel", 2))
	fmt.Println(err)
	e, err := view.Watcher.Next(ctx)
	fmt.Println(e.Type, e.Object.GetName(), err)
	fmt.Println(view.Watcher.Close(), stop())
	// Output:
	// <nil>
	// there is lobby
	// <nil>
	// ADDED duel <nil>
	// <nil> <nil>
}

func ExampleApply() {
	ctx := context.Background()
	s, stop, err := serve(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	c := s.Client(authn.System("demo"))
	kinds, err := kind.NewSet(builtin.Kinds()...)
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, data := range []string{"{colour: blue}", "{shape: round}"} {
		out, err := client.Apply(ctx, c, kinds, []byte("{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: "+data+"}"))
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(out[0].GetNamespace(), out[0].GetName())
	}
	settings, err := client.For(c, kind.ConfigMap).Get(ctx, "default", "settings")
	fmt.Println(settings.Data, err, stop())
	// Output:
	// default settings
	// default settings
	// map[colour:blue shape:round] <nil> <nil>
}

// A Client is two methods, so one that changes what others do is short: this one allows reading only.
func ExampleClient() {
	ctx := context.Background()
	s, stop, err := serve(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	readOnly := plain{s.Client(authn.System("demo")), func(req *client.Request) error {
		if req.Verb != client.Get && req.Verb != client.List {
			return fmt.Errorf("%s %s: only reading is allowed here", req.Verb, req.Kind)
		}
		return nil
	}}
	_, err = client.For(readOnly, fleets).Create(ctx, newFleet("lobby", 3))
	fmt.Println(err)
	page, err := client.For(readOnly, fleets).List(ctx)
	fmt.Println(len(page.Items), err, stop())
	// Output:
	// create fleets.games.example.com: only reading is allowed here
	// 0 <nil> <nil>
}

// Two fleets change at one revision, and their history says who changed what.
func ExampleTransact() {
	ctx := context.Background()
	s, stop, err := serve(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	c := s.Client(authn.System("demo"))
	all := client.For(c, fleets)
	lobby, err := all.Create(ctx, newFleet("lobby", 3))
	fmt.Println(err)
	lobby = fleets.Copy(lobby)
	lobby.Spec.Size = 1
	_, err = client.Transact(ctx, c, all.UpdateRequest(lobby, client.ManagedBy("alice")), all.CreateRequest(newFleet("duel", 2)))
	fmt.Println(err)
	versions, err := all.History(ctx, "default", "lobby")
	fmt.Println(len(versions), versions[0].Writers[0].Manager, err)
	changes, err := client.Diff(versions[1].Object, versions[0].Object)
	fmt.Println(changes[len(changes)-1], err)
	fmt.Println(stop())
	// Output:
	// <nil>
	// <nil>
	// 2 alice <nil>
	// spec.size: 3 -> 1 <nil>
	// <nil>
}

type fleetSpec struct {
	Size   int32             `json:"size"`
	Extras map[string]string `json:"extras,omitempty"`
}

type fleetStatus struct {
	Ready int32 `json:"ready"`
}

type fleet = kind.Object[fleetSpec, fleetStatus]

var fleets = kind.Must(kind.Define[fleetSpec, fleetStatus]("games.example.com/v1", "Fleet")).With(kind.Strategy{Status: true})

func newFleet(name string, size int32) *fleet {
	f := fleets.New()
	f.Namespace, f.Name, f.Spec.Size = "default", name, size
	return f
}

// serve runs an API server in memory, and ends it when stop is called.
func serve(ctx context.Context) (s *apiserver.Server, stop func() error, err error) {
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		return nil, nil, err
	}
	s, err = apiserver.New(st, apiserver.Config{Kinds: append(builtin.Kinds(), fleets.Kind())})
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	return s, func() error {
		cancel()
		if err := <-done; err != nil {
			return err
		}
		return st.Close()
	}, nil
}

// plain hides all that a client can do beyond the contract, and shows a test each request before it is sent. before
// may refuse it.
type plain struct {
	to     client.Client
	before func(*client.Request) error
}

func (p plain) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if p.before != nil {
		if err := p.before(req); err != nil {
			return nil, err
		}
	}
	return p.to.Do(ctx, req)
}

func (p plain) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	return p.to.Watch(ctx, req)
}
