package explore

import (
	"context"
	"io"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// stream is a watch whose events wait for the driver. Run.mu guards queue and released.
type stream struct {
	process  *Process
	inner    client.Watcher
	kind     string
	queue    []arrival
	released int           // how many of queue the reader may take
	ready    chan struct{} // there may be one
	ctx      context.Context
	cancel   context.CancelFunc
}

type arrival struct {
	client.Event
	err error
}

// follow gates a watch. initial are events to deliver first; listing means that w itself begins with the existing objects.
func (p *Process) follow(w client.Watcher, k *kind.Kind, initial []arrival, listing bool) client.Watcher {
	s := &stream{process: p, inner: w, kind: k.Name, queue: initial, released: len(initial), ready: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(p.ctx)
	p.locked(func(r *Run) { r.streams = append(r.streams, s) })
	go s.read(listing, background(k))
	if progress, ok := w.(client.Progresser); ok {
		return struct {
			*stream
			client.Progresser
		}{s, progress}
	}
	return s
}

func (s *stream) read(listing, background bool) {
	for {
		event, err := s.inner.Next(s.ctx)
		s.process.locked(func(r *Run) {
			change := err == nil && event.Type != client.Bookmark && !listing && !background
			if change {
				step, _ := r.now()
				step.events[s.kind] = true
			}
			s.queue = append(s.queue, arrival{event, err})
			bypassesGate := s.released == len(s.queue)-1 && (listing || (!r.holds(s) && (!change || r.ungated)))
			if bypassesGate {
				s.release()
			} else {
				rungroup.Notify(r.wake)
			}
		})
		if err != nil {
			return
		}
		listing = listing && !event.InitialEventsEnd
	}
}

func (s *stream) release() {
	s.released++
	rungroup.Notify(s.ready)
}

func (s *stream) Next(ctx context.Context) (client.Event, error) {
	r := s.process.run
	for {
		r.mu.Lock()
		if s.released > 0 {
			a := s.queue[0]
			s.queue, s.released = s.queue[1:], s.released-1
			r.mu.Unlock()
			return a.Event, a.err
		}
		r.mu.Unlock()
		select {
		case <-s.ready:
		case <-ctx.Done():
			return client.Event{}, ctx.Err()
		case <-s.ctx.Done():
			return client.Event{}, io.EOF
		}
	}
}

func (s *stream) Close() error {
	s.process.locked(func(r *Run) { r.streams = slices.DeleteFunc(r.streams, func(other *stream) bool { return other == s }) })
	s.cancel()
	return s.inner.Close()
}
