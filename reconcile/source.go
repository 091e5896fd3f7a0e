package reconcile

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/workloop"
)

// Source reports keys. It calls [Keys.Add] for each key that exists, then [Keys.Complete], and then reports changes until ctx is
// canceled. Returning nil earlier means that the keys are complete and will not change.
//
// The loop calls a source again after an error, and in each term of leadership. It then removes the keys that the new listing
// lacks, so a source need not remember anything.
type Source[K comparable] func(ctx context.Context, keys *Keys[K]) error

// Keys is the set of keys that one [Source] has. Its methods do not block, and are safe for concurrent use until the source
// returns.
type Keys[K comparable] struct {
	queue    *workloop.Queue[K, Cause]
	part     *part
	catchUps *catchUps[K]
	turn     chan struct{} // full while a term follows the source

	mu        sync.Mutex
	seen      map[K]uint64 // the last call of the source that added each key
	call      uint64
	listing   bool
	catchesUp bool   // this call of the source has called OnCatchUp
	complete  func() // notifies the term; it may be called repeatedly
}

// Add reports that a key exists, and is new or has changed. It exists until the source removes it, so a source that does
// not learn of every removal must use [Keys.Enqueue] instead.
func (k *Keys[K]) Add(key K) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := len(k.seen)
	k.seen[key] = k.call
	cause, priority := causeChanged, workloop.Normal
	if k.listing {
		cause, priority = causeListed, workloop.Background
	}
	k.queue.Report(key, cause, priority, int32(len(k.seen)-before))
}

// Remove reports that a key no longer exists.
func (k *Keys[K]) Remove(key K) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.remove(key)
}

func (k *Keys[K]) remove(key K) {
	before := len(k.seen)
	delete(k.seen, key)
	k.queue.Report(key, causeRemoved, workloop.Normal, int32(len(k.seen)-before))
}

// Enqueue requests a reconcile without saying whether the key exists, as for an event or a change of something related. It
// works like [Loop.Enqueue].
func (k *Keys[K]) Enqueue(key K) { k.queue.Enqueue(key, causeEnqueued) }

// Complete reports that every existing key has been added. The workers wait for it, so a source with nothing to list calls it
// first. Further calls change no keys.
func (k *Keys[K]) Complete() {
	k.mu.Lock()
	if k.listing {
		k.listing = false
		for key, call := range k.seen {
			if call != k.call {
				k.remove(key)
			}
		}
		if !k.catchesUp {
			k.catchUps.register(k, nil) // an earlier call of the source may have registered
		}
	}
	complete := k.complete
	k.mu.Unlock()
	complete()
}

var errIncomplete = errors.New("waiting for it to list its keys and call Complete")

// slowListing is how long a source may take to list its keys before that is reported.
const slowListing = time.Minute

// follow runs a source for one term, once its call of an earlier term has returned. It returns only terminal errors.
func (k *Keys[K]) follow(ctx context.Context, source Source[K], complete func()) error {
	k.part.set(errIncomplete) // for as long as the earlier call hangs
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		k.part.set(nil)
		return nil
	}

	k.part.set(errIncomplete)
	defer k.part.set(nil)
	slow := time.AfterFunc(slowListing, k.part.alertOnce)
	defer slow.Stop()
	return k.part.retry(ctx, func() error {
		began := time.Now()
		k.mu.Lock()
		k.call++
		k.listing, k.catchesUp = true, false
		listed := sync.OnceFunc(func() {
			slow.Stop()
			k.part.listed(time.Since(began))
			complete()
		})
		k.complete = func() {
			if ctx.Err() == nil { // or else it may have hung beyond its term
				k.part.recovered()
				listed()
			}
		}
		k.mu.Unlock()
		defer k.catchUps.suspend(k)
		err := source(ctx, k)
		if err == nil && ctx.Err() == nil { // a canceled listing may be partial
			k.Complete()
			k.catchUps.register(k, nil) // its keys no longer change
		}
		return err
	})
}
