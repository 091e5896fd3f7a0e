// Package mvcc keeps the versions of keys: each version links to the previous one, and a copy-on-write tree holds the newest of each key.
// One goroutine writes; others read copies, at their revision, without a lock.
package mvcc

// Tested in store.
