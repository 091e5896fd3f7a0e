package concurrency

import (
	"context"
	"sync"
)

// turns is a first-in, first-out mutex for each key of a session. Goroutines that lock the same name through one session write the
// same key, so the store cannot tell them apart and they must exclude each other here.
type turns struct {
	mu  sync.Mutex
	all map[string]*turn
}

type turn struct {
	taken chan struct{} // capacity 1; full while a goroutine has the turn
	users int           // the holder and the waiters; the turn is deleted at 0
}

// take waits for the turn at key. With try it fails with ErrLocked instead.
func (t *turns) take(ctx context.Context, key string, try bool) error {
	t.mu.Lock()
	at := t.all[key]
	if at == nil {
		at = &turn{taken: make(chan struct{}, 1)}
		t.all[key] = at
	}
	at.users++
	t.mu.Unlock()
	select {
	case at.taken <- struct{}{}:
		return nil
	default:
	}
	err := ErrLocked
	if !try {
		select {
		case at.taken <- struct{}{}:
			return nil
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	t.forget(key, at)
	return err
}

// give releases the turn at key to the next waiter.
func (t *turns) give(key string) {
	t.mu.Lock()
	at := t.all[key]
	t.mu.Unlock()
	<-at.taken
	t.forget(key, at)
}

func (t *turns) forget(key string, at *turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at.users--; at.users == 0 {
		delete(t.all, key)
	}
}
