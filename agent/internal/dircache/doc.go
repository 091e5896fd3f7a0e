// Package dircache keeps directories that are costly to fill, such as downloads, for as long as the disk has space for them.
//
// An entry is a complete directory. Its ID is a hash of a scope and a key. A [Lease] keeps entries from being evicted: [Lease.Get] adds
// one, which it fills if it is missing, and [Lease.Release] gives them all up. [Cache.Evict] removes the entries that no lease has, the
// least recently used first. Leases are only in memory. Their owner saves their IDs, and passes those to [Cache.NewLease] after a restart,
// before the first eviction.
//
// # On the disk
//
// Each fill gets a new directory ID.RANDOM, so a fill that was canceled, or a process that has survived a crash, cannot write to a later
// one. The content is in its subdirectory files, whose path never changes. The file complete is written after the content has been synced,
// and is removed before the content is. Its modification time is the entry's last use. [Open] removes the directories that lack it.
//
// # Concurrency
//
// All methods are safe for concurrent use, and work in a testing/synctest bubble. Only one Cache may use a directory at a time.
package dircache

// Tested in agent.
