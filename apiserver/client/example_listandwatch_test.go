package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
)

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
