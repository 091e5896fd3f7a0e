package ttlcache

import (
	"crypto/sha256"
	"sync"
	"time"
)

// Key is the hash of a query, since queries may be secret or long.
type Key = [sha256.Size]byte

// Cache stores results until they expire. Create it with New. It is safe for concurrent use.
type Cache[T any] struct {
	most int

	mu    sync.RWMutex
	known map[Key]answer[T]
}

type answer[T any] struct {
	value T
	until time.Time
}

// New creates a cache that holds the given number of results.
func New[T any](most int) *Cache[T] {
	return &Cache[T]{most: most, known: map[Key]answer[T]{}}
}

// Get returns the unexpired result for a key. All callers share the result.
func (c *Cache[T]) Get(key Key) (value T, ok bool) {
	c.mu.RLock()
	a, ok := c.known[key]
	c.mu.RUnlock()
	if !ok || !time.Now().Before(a.until) {
		return value, false
	}
	return a.value, true
}

// Put stores a result until the given time.
func (c *Cache[T]) Put(key Key, value T, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.known[key]; !ok && len(c.known) >= c.most {
		for other := range c.known {
			delete(c.known, other)
			break
		}
	}
	c.known[key] = answer[T]{value, until}
}
