package turns

import (
	"context"
	"sync"
)

// ByKey gives the turn at each key to one goroutine at a time. The zero value is ready for use.
type ByKey struct {
	mu  sync.Mutex
	all map[string]*turn
}

type turn struct {
	taken chan struct{} // capacity 1; full while a goroutine has the turn
	users int           // the holder and the waiters; the turn is deleted at 0
}

// TryTake takes the turn at key if it is free.
func (t *ByKey) TryTake(key string) bool {
	at := t.join(key)
	select {
	case at.taken <- struct{}{}:
		return true
	default:
		t.leave(key, at)
		return false
	}
}

// Take waits for the turn at key. It fails only if it has to wait and ctx ends.
func (t *ByKey) Take(ctx context.Context, key string) error {
	if t.TryTake(key) {
		return nil
	}
	at := t.join(key)
	select {
	case at.taken <- struct{}{}:
		return nil
	case <-ctx.Done():
		t.leave(key, at)
		return ctx.Err()
	}
}

// Give releases the turn at key to the next waiter.
func (t *ByKey) Give(key string) {
	t.mu.Lock()
	at := t.all[key]
	t.mu.Unlock()
	<-at.taken
	t.leave(key, at)
}

// Contended reports whether a goroutine is waiting for the turn at key.
func (t *ByKey) Contended(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := t.all[key]
	return at != nil && at.users > 1
}

func (t *ByKey) join(key string) *turn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = map[string]*turn{}
	}
	at := t.all[key]
	if at == nil {
		at = &turn{taken: make(chan struct{}, 1)}
		t.all[key] = at
	}
	at.users++
	return at
}

func (t *ByKey) leave(key string, at *turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at.users--; at.users == 0 {
		delete(t.all, key)
	}
}
