package reconcile

import (
	"context"
	"errors"
	"fmt"
	"maps"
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
	queue *workloop.Queue[K, Cause]
	part  *part

	mu       sync.Mutex
	seen     map[K]uint64 // the last call of the source that added each key
	call     uint64
	listing  bool
	complete func() // tells the term; it may be called repeatedly
}

// Add reports that a key exists, and is new or has changed.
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

// Enqueue requests a reconcile without saying whether the key exists, as for an event or a change of something related.
func (k *Keys[K]) Enqueue(key K) { k.queue.Add(key, causeEnqueued) }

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
	}
	complete := k.complete
	k.mu.Unlock()
	k.part.set(nil)
	complete()
}

var errIncomplete = errors.New("waiting for it to list its keys and call Complete")

// slowListing is how long a source may take to list its keys before that is reported.
const slowListing = time.Minute

// follow runs a source for one term, and returns only terminal errors.
func (k *Keys[K]) follow(ctx context.Context, source Source[K], complete func()) error {
	k.part.set(errIncomplete)
	defer k.part.set(nil)
	slow := time.AfterFunc(slowListing, func() { k.part.alert(k.part.health()) })
	defer slow.Stop()
	return k.part.retry(ctx, func() error {
		k.mu.Lock()
		k.call++
		k.listing = true
		k.complete = func() {
			slow.Stop()
			complete()
		}
		k.mu.Unlock()
		err := source(ctx, k)
		if err == nil && ctx.Err() == nil { // a canceled listing may be partial
			k.Complete()
		}
		return err
	})
}

// Poll returns a source that calls list at once, and then an interval after each call. It reports the keys that have appeared,
// have vanished, or have another value, such as a row's version. A call that fails changes no keys. The interval must be positive.
//
// [Loop.Health] reports a call that has run for a minute. The call is not canceled, so list should set its own deadline.
func Poll[K, V comparable](interval time.Duration, list func(context.Context) (map[K]V, error)) Source[K] {
	return func(ctx context.Context, keys *Keys[K]) error {
		if interval <= 0 {
			return Terminal(fmt.Errorf("the interval of Poll is %v, want more than 0", interval))
		}
		if list == nil {
			return Terminal(errors.New("the function of Poll is nil"))
		}
		known, err := list(ctx)
		if err != nil {
			return err
		}
		known = reportDifference(keys, nil, known)
		for sleep(ctx, interval) {
			var current map[K]V
			keys.part.failIfSlow(func() { current, err = list(ctx) })
			switch {
			case ctx.Err() != nil || workloop.IsTerminal(err):
				return err
			case err != nil:
				keys.part.fail(err) // starting over would reconcile every key
			default:
				known = reportDifference(keys, known, current)
			}
		}
		return nil
	}
}

// reportDifference returns a copy of current, whose owner may reuse it.
func reportDifference[K, V comparable](keys *Keys[K], known, current map[K]V) map[K]V {
	for key, value := range current {
		if old, ok := known[key]; !ok || old != value {
			keys.Add(key)
		}
	}
	for key := range known {
		if _, ok := current[key]; !ok {
			keys.Remove(key)
		}
	}
	keys.Complete()
	return maps.Clone(current)
}
