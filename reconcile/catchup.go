package reconcile

import (
	"context"
	"sync"

	"github.com/keelson-dev/keelson/internal/workloop"
)

// OnCatchUp declares that the source can catch up on request, as [Poll] and storeloop.Prefix do. Call it before [Keys.Complete],
// in every call of the source. From then on, an enqueued key that no source has waits until this source has caught up, even
// while it fails. Other keys do not wait.
//
// The loop calls request from another goroutine, and it must not block. The source then reports all keys that were stored before
// that call, and calls done. Of several requests, it needs to answer only the latest.
func (k *Keys[K]) OnCatchUp(request func(done func())) {
	k.mu.Lock()
	k.catchesUp = true
	k.mu.Unlock()
	k.catchUps.register(k, request)
}

// catchUps asks the sources to catch up when keys are waiting for that, and reports their joint progress to the queue.
type catchUps[K comparable] struct {
	queue      *workloop.Queue[K, Cause]
	registered chan struct{} // receives after a source has called OnCatchUp

	mu      sync.Mutex
	sources map[*Keys[K]]*catchUp // those that can catch up
	lowest  uint64                // of their confirmed numbers, as the queue knows it
}

// catchUp is the progress of one source, in the queue's numbers for the calls of Enqueue.
type catchUp struct {
	request              func(done func()) // nil between two calls of the source
	requested, confirmed uint64
}

func newCatchUps[K comparable](queue *workloop.Queue[K, Cause]) *catchUps[K] {
	return &catchUps[K]{
		queue: queue, registered: make(chan struct{}, 1), sources: map[*Keys[K]]*catchUp{}, lowest: workloop.AllConfirmed,
	}
}

// run sends requests until ctx is done.
func (c *catchUps[K]) run(ctx context.Context) {
	for {
		select {
		case <-c.queue.Parked():
		case <-c.registered:
		case <-ctx.Done():
			return
		}
		for _, send := range c.dueRequests() {
			send()
		}
	}
}

func (c *catchUps[K]) dueRequests() []func() {
	latest, awaited := c.queue.Enqueues()
	c.mu.Lock()
	defer c.mu.Unlock()
	var due []func()
	for keys, source := range c.sources {
		request := source.request
		if request == nil || max(source.requested, source.confirmed) >= awaited {
			continue
		}
		source.requested = latest
		done := func() { c.confirm(keys, latest) }
		due = append(due, func() { request(done) })
	}
	return due
}

func (c *catchUps[K]) register(keys *Keys[K], request func(done func())) {
	c.mu.Lock()
	source := &catchUp{request: request}
	if old := c.sources[keys]; old != nil {
		source.confirmed = old.confirmed
	}
	c.sources[keys] = source
	if request == nil {
		delete(c.sources, keys)
	}
	c.publish()
	c.mu.Unlock()
	notify(c.registered)
}

// suspend stops the requests to a source that has returned. Keys keep waiting for its next call.
func (c *catchUps[K]) suspend(keys *Keys[K]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if source := c.sources[keys]; source != nil {
		source.request = nil
	}
}

// begin returns the done function for a listing that starts now without a request.
func (c *catchUps[K]) begin(keys *Keys[K]) (done func()) {
	latest, _ := c.queue.Enqueues()
	return func() { c.confirm(keys, latest) }
}

// awaits reports whether a key is waiting for the source.
func (c *catchUps[K]) awaits(keys *Keys[K]) bool {
	_, awaited := c.queue.Enqueues()
	c.mu.Lock()
	defer c.mu.Unlock()
	source := c.sources[keys]
	return source != nil && source.confirmed < awaited
}

func (c *catchUps[K]) confirm(keys *Keys[K], number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if source := c.sources[keys]; source != nil {
		source.confirmed = max(source.confirmed, number)
		c.publish()
	}
}

// publish requires mu to be held.
func (c *catchUps[K]) publish() {
	lowest := uint64(workloop.AllConfirmed)
	for _, source := range c.sources {
		lowest = min(lowest, source.confirmed)
	}
	if lowest != c.lowest {
		c.lowest = lowest
		c.queue.Confirm(lowest)
	}
}

// notify fills a channel that has a buffer of one.
func notify(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
