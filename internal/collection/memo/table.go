package memo

import (
	"crypto/sha256"
	"sync"
)

// Key is the digest of an input.
type Key = [sha256.Size]byte

// Table holds values up to a total weight, and evicts arbitrary ones beyond that: unlike the oldest, those are not always the next to be
// needed by a caller that cycles through too many. It has no channels and reads no clock, so testing/synctest bubbles can share it. It is
// safe for concurrent use.
type Table[T any] struct {
	Limit int // of the total weight

	mu      sync.Mutex
	entries map[Key]entry[T]
	weight  int
}

type entry[T any] struct {
	value  T
	weight int
}

// Get returns the value of a key, which all callers share.
func (t *Table[T]) Get(key Key) (value T, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, found := t.entries[key]
	return e.value, found
}

// Put stores a value, unless the key has one or the value alone exceeds the limit.
func (t *Table[T]) Put(key Key, value T, weight int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, found := t.entries[key]; found || weight > t.Limit {
		return
	}
	if t.entries == nil {
		t.entries = map[Key]entry[T]{}
	}

	t.weight += weight
	for other, e := range t.entries {
		if t.weight <= t.Limit {
			break
		}
		delete(t.entries, other)
		t.weight -= e.weight
	}
	t.entries[key] = entry[T]{value: value, weight: weight}
}
