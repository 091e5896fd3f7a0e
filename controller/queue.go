package controller

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/internal/workloop"
)

// QueueConfig adjusts a Queue.
type QueueConfig struct {
	BaseDelay time.Duration // of the first AddRateLimited of a key; it doubles each time. 0 means 5 ms
	MaxDelay  time.Duration // the longest back-off; 0 means 5 minutes
}

// Queue holds keys that wait to be worked on. A key is in it at most once, however often it is added; a key that is
// being worked on is not handed out again before Done, and once more afterwards if it was added meanwhile. Keys come
// out in the order in which they became ready.
//
// A Queue has no goroutine: one timer waits for the earliest delayed key. It is safe for concurrent use. Make it with
// [NewQueue]. Package reconcile has the same queue with workers, and does not import Kubernetes.
type Queue[K comparable] struct{ core *workloop.Queue[K, noCause] }

type noCause struct{}

// NewQueue makes an empty queue.
func NewQueue[K comparable](cfg QueueConfig) *Queue[K] {
	backoff := workloop.Backoff{Base: cfg.BaseDelay, Max: cfg.MaxDelay}
	return &Queue[K]{workloop.NewQueue[K](backoff, func(_, _ noCause) noCause { return noCause{} })}
}

// Add makes a key ready now. A delay that is pending for it stays pending. After Close it does nothing.
func (q *Queue[K]) Add(key K) { q.core.Add(key, noCause{}) }

// AddAfter makes a key ready after a delay; of several delays for one key the one that ends first counts. A delay of 0
// or less is Add.
func (q *Queue[K]) AddAfter(key K, delay time.Duration) { q.core.AddAfter(key, noCause{}, delay) }

// AddRateLimited makes a key ready after its back-off, which doubles with every call until Forget. It returns the
// delay.
func (q *Queue[K]) AddRateLimited(key K) time.Duration { return q.core.Retry(key, noCause{}) }

// Forget resets the back-off of a key; a delay that is pending stays pending.
func (q *Queue[K]) Forget(key K) { q.core.Forget(key) }

// Failures is how often AddRateLimited was called for a key since its last Forget.
func (q *Queue[K]) Failures(key K) int { return q.core.Status(key).Failures }

// Get waits for a ready key and hands it out; the caller calls Done with it when it has been worked on. The error is
// ErrClosed or ctx's.
func (q *Queue[K]) Get(ctx context.Context) (K, error) { return q.core.Get(ctx) }

// Done says that a key from Get has been worked on. For a key that was not handed out it does nothing.
func (q *Queue[K]) Done(key K) { q.core.Done(key) }

// Len is how many keys are ready; those delayed or being worked on are not counted.
func (q *Queue[K]) Len() int { return q.core.Len() }

// Close drops all keys, ends every Get with ErrClosed and stops the timer. Adding afterwards does nothing. It may be
// called more than once.
func (q *Queue[K]) Close() error {
	q.core.Close()
	return nil
}
