package syncmap

import (
	"sync"
	"testing"
)

func TestConcurrentFirstUsesShareOneMap(t *testing.T) {
	const writers = 4
	for range 1000 {
		var m Map
		var wg sync.WaitGroup
		for key := range writers {
			wg.Go(func() { m.Store(key, -key) })
		}
		wg.Wait()
		for key := range writers {
			if value, _ := m.Load(key); value != -key {
				t.Fatalf("key %d has the value %v, want %d", key, value, -key)
			}
		}
	}
}
