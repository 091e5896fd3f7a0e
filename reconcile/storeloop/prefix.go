package storeloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/store"
)

// Prefix returns a source of the store's keys that begin with prefix, which must not be empty. key converts what follows the
// prefix into a key of the loop, and must always give the same result. If several keys of the store have the same result, it exists
// as long as one of them does.
//
// If the watch falls behind a compaction or the member loses its leader, the source lists again and reports the keys that have
// vanished.
func Prefix[K comparable](s *store.Store, prefix string, key func(name string) K) reconcile.Source[K] {
	return func(ctx context.Context, keys *reconcile.Keys[K]) error {
		if s == nil || prefix == "" || key == nil {
			return reconcile.Terminal(errors.New("storeloop.Prefix needs a store, a prefix that is not empty, and a key function"))
		}
		if err := awaitQuorum(ctx, s); err != nil {
			return err
		}
		from := []byte(prefix)
		w, err := s.Watch(ctx, store.WatchRequest{Key: from, End: store.PrefixEnd(from), Initial: true, RequireLeader: true})
		if err != nil {
			return classify(err)
		}
		defer func() { _ = w.Close() }()
		counts := map[K]int{} // of the store's keys behind each key
		for {
			batch, err := w.Next(ctx)
			if errors.Is(err, store.ErrClosed) { // either the store is closed, or it has received a snapshot
				return cmp.Or(awaitQuorum(ctx, s), err)
			}
			if err != nil {
				return err
			}
			// Counting the whole batch first keeps a key in existence when one transaction moves it.
			changed := make([]K, len(batch.Events))
			for i, e := range batch.Events {
				changed[i] = key(string(e.KV.Key[len(prefix):]))
				if e.Type == store.EventDelete {
					counts[changed[i]]--
				} else if batch.Initial || e.KV.Version == 1 {
					counts[changed[i]]++
				}
			}
			for _, k := range changed {
				if counts[k] > 0 {
					keys.Add(k)
				} else {
					delete(counts, k)
					keys.Remove(k)
				}
			}
			if batch.Initial {
				keys.Complete()
			}
		}
	}
}

// quorumTimeout outlasts an election of the store's leader. A longer wait is a failure, which the loop's Health reports.
const quorumTimeout = 5 * time.Second

func awaitQuorum(ctx context.Context, s *store.Store) error {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	_, err := s.Revision(ctx)
	return classify(err)
}

// classify marks the errors that no retry on the same store can fix, and explains the end of quorumTimeout.
func classify(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no response from a quorum of the store in %v: %w", quorumTimeout, err)
	}
	for _, final := range []error{store.ErrClosed, store.ErrFailed, store.ErrNotMember, store.ErrConfig, store.ErrInvalid} {
		if errors.Is(err, final) {
			return reconcile.Terminal(err)
		}
	}
	return err
}
