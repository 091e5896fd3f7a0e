package raftlog

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Held caches the first log entries that a member replays when it starts. Log.Verify has already read them to detect corruption,
// and Raft would read each from the disk twice more. The cache is released once its last entry has been applied.
// It has at most wal.MostHeld bytes of entry data.
type Held struct{ all atomic.Pointer[[]raft.Log] }

// get copies the entry at index into entry, and reports whether it was cached.
func (h *Held) get(index uint64, entry *raft.Log) bool {
	all := h.all.Load()
	if all == nil || index < (*all)[0].Index || index-(*all)[0].Index >= uint64(len(*all)) {
		return false
	}
	*entry = (*all)[index-(*all)[0].Index]
	return true
}

// Ran records that the entries up to index have been applied, and releases the cache if that includes all of its entries.
func (h *Held) Ran(index uint64) {
	if all := h.all.Load(); all != nil && index >= (*all)[len(*all)-1].Index {
		h.all.Store(nil)
	}
}

func (h *Held) drop() { h.all.Store(nil) }
