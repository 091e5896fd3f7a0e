package controllertest

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// SetLag simulates stale informer caches, as a busy API server causes them: from now on, watch events are delivered up
// to d late. It works best in a testing/synctest bubble.
//
// The full delay applies to kinds of which the manager has created objects; events of other kinds are delayed by less
// than half of d. A controller therefore sees the next change before it sees the objects it has just created, and
// creates duplicates unless it waits for its cache to catch up.
//
// Informers that share the API server's in-process cache are never delayed. Use [Remote] to make the manager's
// informers use watches instead.
func (f *Faults) SetLag(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lag = d
}

// noteCreated records that the manager creates objects of a kind.
func (f *Faults) noteCreated(kind schema.GroupResource) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.created == nil {
		f.created = map[schema.GroupResource]bool{}
	}
	f.created[kind] = true
}

// lagOf returns the delay of a kind's watch events.
func (f *Faults) lagOf(kind schema.GroupResource) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.created[kind] {
		return f.lag
	}
	return 2 * f.lag / 5 // twice this is still less than the full lag
}

// Lag returns the maximum delay of watch events, as set by [Faults.SetLag].
func (f *Faults) Lag() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lag
}

// arrival is a result of the inner stream's Next.
type arrival struct {
	event client.Event
	err   error
	at    time.Time
}

// arrive returns the inner stream's next event, delayed by the lag.
func (s *stream) arrive(ctx context.Context) (client.Event, error) {
	if s.arrivals == nil {
		const ahead = 1000
		s.arrivals = make(chan arrival, ahead)
		go s.read()
	}
	if s.next == nil {
		select {
		case a := <-s.arrivals:
			s.next = &a
		case <-ctx.Done():
			return client.Event{}, ctx.Err()
		}
	}
	if left := s.faults.lagOf(s.kind) - time.Since(s.next.at); left > 0 && !s.listing && !rungroup.Sleep(ctx, left) {
		return client.Event{}, ctx.Err()
	}
	a := s.next
	s.next = nil
	s.listing = s.listing && !a.event.InitialEventsEnd
	return a.event, a.err
}

// read receives the inner stream's events as they occur, so that the lag of one event is not added to that of the next.
func (s *stream) read() {
	for {
		event, err := s.inner.Next(s.ended)
		select {
		case s.arrivals <- arrival{event, err, time.Now()}:
		case <-s.ended.Done():
			return
		}
		if err != nil {
			return
		}
	}
}
