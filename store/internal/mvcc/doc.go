// Package mvcc keeps the versions of keys: each version links to the previous one, and a copy-on-write tree holds the newest of each key.
// One goroutine writes; others read copies, at their revision, without a lock.
//
// A record has the key, the value and the numbers of one version, and never changes. Most keys have one version, and a store has millions
// of them, so a record is usually one allocation without pointers, which the garbage collector does not scan. A link adds the pointers to
// the earlier versions of a key. A compaction builds new links around the records that it keeps, and copies no data.
//
// No memory is reused or shared between keys: the garbage collector frees a record when no tree, event or caller refers to it.
package mvcc

// Tested in store.
