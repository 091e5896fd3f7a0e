package storeloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/store"
)

// Prefix returns a source of the store's keys that begin with prefix, which must not be empty. key converts what follows the
// prefix into a key of the loop, and must always give the same result. If several keys of the store have the same result, it exists
// as long as one of them does.
//
// If the watch falls behind a compaction or the member loses its leader, the source lists again and reports the keys that have
// vanished. When keys are enqueued that no source has, it catches up with the store, at the cost of one linearizable read for all.
func Prefix[K comparable](s *store.Store, prefix string, key func(name string) K) reconcile.Source[K] {
	return func(ctx context.Context, keys *reconcile.Keys[K]) error {
		if s == nil || prefix == "" || key == nil {
			return reconcile.Terminal(errors.New("storeloop.Prefix needs a store, a prefix that is not empty, and a key function"))
		}

		// The linearizable read brings this member up to date, so that the initial listing is not one of a member that lags behind.
		if err := awaitQuorum(ctx, s); err != nil {
			return err
		}
		from := []byte(prefix)
		w, err := s.Watch(ctx, store.WatchRequest{Key: from, End: store.PrefixEnd(from), Initial: true, RequireLeader: true})
		if err != nil {
			return classify(err)
		}
		defer func() { _ = w.Close() }()
		requests := &catchUp{store: s, watcher: w}
		keys.OnCatchUp(requests.add)

		counts := map[K]int{} // for each key of the loop, the number of the store's keys that map to it
		for {
			batch, err := w.Next(ctx)
			if errors.Is(err, store.ErrClosed) {
				// The store is closed, which is terminal, or has received a snapshot, which only needs a new listing. A read tells which.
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
				} else if batch.Initial || e.KV.Version == 1 { // an update of an existing key must not count it again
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

			// Both tell the loop that a key which has not been reported does not exist, so they come after the keys of the batch.
			if batch.Initial {
				keys.Complete()
			}
			if err := requests.answer(ctx, batch.Revision); err != nil {
				return err
			}
		}
	}
}

// catchUp answers a loop's requests to catch up. It serves one at a time, so that a stream of requests cannot delay all of them.
type catchUp struct {
	store   *store.Store
	watcher *store.Watcher
	next    atomic.Pointer[func()] // the done function of the latest request that is not being served

	done   func() // of the request that is being served; nil if there is none
	target int64  // the revision that it needs
}

func (c *catchUp) add(done func()) {
	c.next.Store(&done)
	c.watcher.Progress()
}

// answer is called when all events up to the given revision have been reported.
func (c *catchUp) answer(ctx context.Context, reported int64) (err error) {
	if c.done != nil && reported >= c.target {
		c.done()
		c.done = nil
	}
	if c.done == nil {
		next := c.next.Swap(nil)
		if next == nil {
			return nil
		}
		c.done = *next
		c.target, err = readRevision(ctx, c.store)
	}
	c.watcher.Progress()
	return err
}

// quorumTimeout outlasts an election of the store's leader. A longer wait is a failure, which the loop's Health reports.
const quorumTimeout = 5 * time.Second

func awaitQuorum(ctx context.Context, s *store.Store) error {
	_, err := readRevision(ctx, s)
	return err
}

func readRevision(ctx context.Context, s *store.Store) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	revision, err := s.Revision(ctx)
	return revision, classify(err)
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
