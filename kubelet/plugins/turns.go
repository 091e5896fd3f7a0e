package plugins

import (
	"context"
	"fmt"
	"sync"
)

// Turns is a per-key lock: it serializes operations on the same key without blocking operations on other keys. The zero
// value is ready to use.
type Turns struct {
	mu   sync.Mutex               // only held briefly
	busy map[string]chan struct{} // closed when the key is released
}

// Take acquires the lock for the key thing and returns a function that releases it. It returns an error if ctx is done
// while it is waiting.
func (t *Turns) Take(ctx context.Context, thing string) (end func(), err error) {
	for {
		t.mu.Lock()
		before := t.busy[thing]
		if before == nil {
			defer t.mu.Unlock()
			if t.busy == nil {
				t.busy = map[string]chan struct{}{}
			}
			done := make(chan struct{})
			t.busy[thing] = done
			return func() {
				t.mu.Lock()
				delete(t.busy, thing)
				t.mu.Unlock()
				close(done)
			}, nil
		}
		t.mu.Unlock()
		select {
		case <-before:
		case <-ctx.Done():
			return nil, fmt.Errorf("waiting for another call about the same: %w", ctx.Err())
		}
	}
}
