package store_test

import (
	"context"
	"fmt"
	"net"

	"github.com/keelson-dev/keelson/store"
)

// A member says who is in its cluster and who leads. Here it is the only one, in memory; in a program it has a Dir.
func ExampleStatus() {
	ctx := context.Background()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		fmt.Println(err)
		return
	}
	s, err := store.Open(ctx, store.Config{
		Name: "a", Peers: []store.Peer{{Name: "a", Addr: listener.Addr().String()}}, Listener: listener, MemoryDisk: &store.MemoryDisk{},
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	if _, err := s.Put(ctx, store.PutRequest{Key: []byte("color"), Value: []byte("red")}); err != nil {
		fmt.Println(err)
		return
	}
	status, err := s.Status(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(status.Revision, status.Keys, status.Leader, status.ClusterID != 0)
	for _, m := range status.Members {
		fmt.Println(m.Name, m.Voter)
	}
	// Output:
	// 2 1 true true
	// a true
}
