package shares

import (
	"context"
	"sync"
)

// Slots limits concurrent work. Each namespace has one slot of its own, and competes for the common ones in the order of arrival. It is
// safe for concurrent use.
type Slots struct {
	common chan struct{} // holds a token for each slot that is taken

	mu  sync.Mutex
	own map[string]*ownSlot // of the namespaces that hold or await any slot
}

type ownSlot struct {
	taken chan struct{}
	users int
}

// New returns Slots with the given number of common slots.
func New(common int) *Slots {
	return &Slots{common: make(chan struct{}, common), own: map[string]*ownSlot{}}
}

// Acquire waits for a slot. It fails only if ctx is canceled. Otherwise, call release once.
func (s *Slots) Acquire(ctx context.Context, namespace string) (release func(), err error) {
	slot := s.addUsers(namespace, 1)
	select {
	case slot <- struct{}{}: // this leaves the common slots to others
	default:
		select {
		case slot <- struct{}{}:
		case s.common <- struct{}{}:
			slot = s.common
		case <-ctx.Done():
			s.addUsers(namespace, -1)
			return nil, ctx.Err()
		}
	}
	return func() {
		<-slot
		s.addUsers(namespace, -1)
	}, nil
}

// Busy reports whether any slot is held or awaited.
func (s *Slots) Busy() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.own) > 0
}

// addUsers returns the namespace's own slot.
func (s *Slots) addUsers(namespace string, n int) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.own[namespace]
	if own == nil {
		own = &ownSlot{taken: make(chan struct{}, 1)}
		s.own[namespace] = own
	}
	if own.users += n; own.users == 0 {
		delete(s.own, namespace)
	}
	return own.taken
}
