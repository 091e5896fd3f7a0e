package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
)

// A write that is guarded by IsOwner takes effect only while the lock is held, whatever has happened to its holder since.
func ExampleMutex() {
	ctx := context.Background()
	s, err := store.Open(ctx, store.Config{}) // or a member of a cluster
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	session, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer session.Close()
	write := store.Op{Put: &store.PutRequest{Key: []byte("/report"), Value: []byte("done")}}

	lock := concurrency.NewMutex(session, "jobs/report")
	if err := lock.Lock(ctx); err != nil {
		fmt.Println(err)
		return
	}
	result, err := s.Txn(lock.Context(), store.Txn{Compares: []store.Compare{lock.IsOwner()}, Then: []store.Op{write}})
	fmt.Println(result.Succeeded, err)
	fmt.Println(lock.Unlock(ctx))

	_, err = s.Update(ctx, func(tx *store.Tx) error {
		tx.Delete([]byte("/report"))
		return nil
	}, lock.IsOwner())
	fmt.Println("rejected:", errors.Is(err, store.ErrGuard))
	// Output:
	// true <nil>
	// <nil>
	// rejected: true
}

// One candidate leads, and all can see which. Work that only the leader does stops when its leadership ends.
func ExampleElection() {
	ctx := context.Background()
	s, err := store.Open(ctx, store.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	session, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{TTL: 15 * time.Second})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer session.Close()

	election := concurrency.NewElection(session, "leader")
	if err := election.Campaign(ctx, "10.0.0.1:80"); err != nil {
		fmt.Println(err)
		return
	}
	lead := func(ctx context.Context) { fmt.Println("leads:", ctx.Err() == nil) }
	lead(election.Context())

	connected, cancel := s.WithLeader(ctx) // ends the watch if this member is cut off
	defer cancel()
	for leader, err := range election.Watch(connected) {
		fmt.Println(string(leader.Value), err)
		break
	}
	fmt.Println(election.Resign(ctx))
	_, err = election.Leader(ctx)
	fmt.Println(errors.Is(err, concurrency.ErrNoLeader))
	// Output:
	// leads: true
	// 10.0.0.1:80 <nil>
	// <nil>
	// true
}

// The context of a session reports why the session ended.
func ExampleSession() {
	ctx := context.Background()
	s, err := store.Open(ctx, store.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	session, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(session.Err())
	session.Close()
	<-session.Context().Done()
	fmt.Println(context.Cause(session.Context()))
	// Output:
	// <nil>
	// session has ended: it was closed
}

// A leader restarts and still leads: it orphans its lease, and resumes it afterwards.
func ExampleSessionConfig() {
	ctx := context.Background()
	s, err := store.Open(ctx, store.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	before, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(concurrency.NewElection(before, "leader").Campaign(ctx, "v1"))
	lease := before.Lease() // to be kept in a file
	before.Orphan()

	session, err := concurrency.NewSession(ctx, s, concurrency.SessionConfig{Lease: lease})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer session.Close()
	election := concurrency.NewElection(session, "leader")
	fmt.Println(election.Campaign(ctx, "v2"))
	leader, err := election.Leader(ctx)
	fmt.Println(string(leader.Value), leader.Version, err)
	// Output:
	// <nil>
	// <nil>
	// v2 2 <nil>
}
