package concurrency

import (
	"context"
	"errors"
	"iter"

	"github.com/keelson-dev/keelson/store"
)

// Election elects one leader among its candidates, and lets any session observe the result.
type Election struct{ place }

// NewElection returns a handle for the named election in session s. It does not contact the store.
func NewElection(s *Session, name string) *Election { return &Election{newPlace(s, name)} }

// Campaign blocks until this candidate is elected, and publishes value, such as an address, as the leader's value. A
// session that has resumed the lease of the current leader is elected immediately. If ctx is done first, Campaign
// withdraws the candidacy. It returns the same errors as [Mutex.Lock].
func (e *Election) Campaign(ctx context.Context, value string) error {
	if e.Revision() != 0 {
		if err := e.Proclaim(ctx, value); !errors.Is(err, ErrNotOwner) {
			return err
		}
	}
	return e.fail(ctx, "campaign", e.enter(ctx, value, false))
}

// Proclaim updates the leader's value without a new election. It returns [ErrNotOwner] if this candidate is not the
// leader.
func (e *Election) Proclaim(ctx context.Context, value string) error {
	return e.fail(ctx, "proclaim", e.proclaim(ctx, value))
}

func (e *Election) proclaim(ctx context.Context, value string) error {
	revision := e.Revision()
	if revision == 0 {
		return ErrNotOwner
	}
	return e.session.write(ctx, func(ctx context.Context) error {
		res, err := e.session.store.Txn(ctx, store.Txn{
			Compares: []store.Compare{e.created(revision)},
			Then:     []store.Op{{Put: &store.PutRequest{Key: []byte(e.key), Value: []byte(value), Lease: e.session.lease.ID}}},
		})
		if err != nil || res.Succeeded {
			return err
		}
		e.lose(revision)
		return deleted([]byte(e.key))
	})
}

// Resign gives up the leadership, so that the next candidate is elected. It returns the same errors as [Mutex.Unlock].
func (e *Election) Resign(ctx context.Context) error { return e.fail(ctx, "resign", e.leave(ctx)) }

// Leader returns the key and value of the current leader. The key's CreateRevision is the leader's fencing token.
// Leader returns [ErrNoLeader] if there is none.
func (e *Election) Leader(ctx context.Context) (store.KV, error) {
	kv, _, err := find(ctx, e.session.store, e.name, store.RangeRequest{})
	if err == nil && kv == nil {
		err = ErrNoLeader
	}
	if err != nil {
		return store.KV{}, fail(ctx, "leader", e.name, err)
	}
	return *kv, nil
}

// Watch returns an iterator that yields the current leader, in the same form as [Election.Leader], and yields again
// whenever the leader or its value changes. It yields the zero KV, whose Key is nil, if there is no leader. Changes in quick
// succession may be coalesced into the last one. The iteration continues after the session has ended. An error, including
// that of ctx, is the last value yielded.
//
// A member that is cut off sees no changes. To end the iteration then, pass a context from [store.Store.WithLeader].
func (e *Election) Watch(ctx context.Context) iter.Seq2[store.KV, error] {
	return func(yield func(store.KV, error) bool) {
		if err := e.watch(ctx, yield); err != nil {
			yield(store.KV{}, fail(ctx, "observe", e.name, err))
		}
	}
}

func (e *Election) watch(ctx context.Context, yield func(store.KV, error) bool) error {
	for last := int64(-1); ; {
		kv, at, err := find(ctx, e.session.store, e.name, store.RangeRequest{})
		if err != nil {
			return err
		}
		var leader store.KV
		req := store.WatchRequest{Revision: at + 1}
		if kv != nil {
			leader, req.Key = *kv, kv.Key
		} else {
			req.Key, req.End = below(e.name)
		}
		if leader.ModRevision != last && !yield(leader, nil) {
			return nil
		}
		last = leader.ModRevision
		if _, err := await(ctx, e.session.store, req); err != nil {
			return err
		}
	}
}

// Observe is like [Election.Watch], but yields nothing while there is no leader, as in etcd's client.
func (e *Election) Observe(ctx context.Context) iter.Seq2[store.KV, error] {
	return func(yield func(store.KV, error) bool) {
		for leader, err := range e.Watch(ctx) {
			if (leader.Key != nil || err != nil) && !yield(leader, err) {
				return
			}
		}
	}
}
